package engine

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

func publishOp(subject, reply, headerLines string) *wire.Op {
	header := "NATS/1.0\r\n" + headerLines + "\r\n"
	return &wire.Op{Kind: wire.HMsg, SID: []byte("1:S"), Subject: []byte(subject), Reply: []byte(reply), Content: []byte(header + "\r\n"), HeaderLen: len(header)}
}

// A filter that covers many subjects needs steps. A message that arrives after the first step waits, and does not change
// the answer.
func TestManySubjectsInSteps(t *testing.T) {
	testenv.NeedAll(t)
	create := func(more string) *wire.Op {
		return opOf("CONSUMER.CREATE.S.d", `{"stream_name":"S","config":{"name":"d","filter_subject":"s.*"`+more+`}}`)
	}
	for name, c := range map[string]struct {
		request *wire.Op
		answer  string
	}{
		"all":              {create(""), fmt.Sprintf(`"num_pending":%d,`, longStream)},
		"last":             {create(`,"deliver_policy":"last"`), `"num_pending":1,`},
		"last per subject": {create(`,"deliver_policy":"last_per_subject"`), fmt.Sprintf(`"num_pending":%d,`, longStream/2)},
		"changed filter":   {opOf("CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","filter_subject":"*.rare"}}`), `"num_pending":2,`},
		"purge":            {opOf("STREAM.PURGE.S", `{"filter":"*.rare","keep":1}`), `"purged":1}`},
		"get":              {opOf("STREAM.MSG.GET.S", `{"last_by_subj":"*.rare"}`), fmt.Sprint(`"seq":`, longStream)},
		"multi-last":       {opOf("DIRECT.GET.S", `{"multi_last":["*.rare"]}`), fmt.Sprint("Nats-Sequence: ", longStream)},
		"publish":          {publishOp("s.a", "api", fmt.Sprintf("%s: %d\r\n%s: *.rare\r\n", expectedSubjectSeq, longStream, expectedSubject)), fmt.Sprint(`"seq":`, longStream+1)},
	} {
		r, s := newLongStream(t, "")
		s.consumers.byName["c"].EstimatePending() // newLongStream does not update the consumer
		r.engine.Handle(c.request)
		if !r.engine.scheduler.HasLongWork() {
			t.Errorf("%s: the work was done at once", name)
		}
		r.engine.Handle(streamOp("1:S", "s.rare", "later"))
		if s.stored.State().Last != longStream {
			t.Errorf("%s: the later message did not wait", name)
		}
		r.engine.scheduler.FinishOperations()
		before, after, _ := strings.Cut(string(r.engine.out.Data), "later")
		if !strings.Contains(before, c.answer) || !strings.Contains(after, fmt.Sprint(`"seq":`, s.stored.State().Last)) {
			t.Errorf("%s: %q, want %s and then the ack of the later message", name, r.engine.out.Data, c.answer)
		}
	}
}

// A message that needs a search waits, and later messages do not overtake it.
func TestWaitingMessagesKeepTheirOrder(t *testing.T) {
	r, s := newLongStream(t, "")
	s.stored.Delete(s.stored.Append(1, []byte("s.0"), nil, nil))
	for _, op := range []*wire.Op{publishOp("s.0", "first", expectedSubjectSeq+": 3\r\n"), publishOp("s.0", "second", "")} {
		r.engine.Handle(op)
		clear(op.Content) // the session reuses its read buffers
	}
	if len(r.engine.out.Data) > 0 {
		t.Error("the search was done at once")
	}
	r.expect("acks", r.run(), fmt.Sprintf(`first: {"stream":"S","seq":%d}`, longStream+2), fmt.Sprintf(`second: {"stream":"S","seq":%d}`, longStream+3))
}

// Other streams and the engine itself wait for a search, as publishers do.
func TestCopiesWaitForASearch(t *testing.T) {
	const republishes, schedules = `,"republish":{"dest":"out.>","src":"s.>"}`, `,"allow_msg_schedules":true`
	for name, c := range map[string]struct {
		config string
		start  func(*testEngine, *stream)
	}{
		"republished": {republishes, func(r *testEngine, s *stream) {
			r.put("O", `"subjects":["o"],"republish":{"src":"o","dest":"s.0"}`)
			r.engine.Handle(&wire.Op{Kind: wire.Msg, SID: []byte(r.engine.streams["O"].sids["o"]), Subject: []byte("o"), Content: []byte("\r\n")})
		}},
		"delivered": {`,"subject_transform":{"src":"s.in","dest":"s.0"}` + republishes, func(r *testEngine, s *stream) {
			r.put("O", `"subjects":["o"]`)
			r.engine.streams["O"].stored.Append(1, []byte("s.in"), nil, nil)
			r.engine.Handle(opOf("CONSUMER.CREATE.O.p", `{"stream_name":"O","config":{"name":"p","deliver_subject":"s.in"}}`))
		}},
		"local source": {republishes + `,"sources":[{"name":"O","subject_transforms":[{"src":"o","dest":"s.0"}]}]`, func(r *testEngine, s *stream) {
			r.engine.streams["O"].stored.Append(1, []byte("o"), nil, nil)
			r.engine.streams["O"].sources.wakeReaders()
		}},
		"remote source": {republishes + `,"sources":[{"name":"O","external":{"api":"$JS.hub.API"}}]`, func(r *testEngine, s *stream) {
			s.sources.copiers[0].reader.(*remoteReader).receive(&wire.Op{Subject: []byte("s.0"), Reply: []byte("$JS.ACK.O.c.1.1.1.1.0"), Content: []byte("\r\n")})
		}},
		"schedule": {schedules, func(r *testEngine, s *stream) {
			header := "NATS/1.0\r\nNats-Schedule: @at 1970-01-01T00:00:01Z\r\nNats-Schedule-Target: s.copy\r\nNats-Schedule-Source: s.0\r\n\r\n"
			s.schedules.Set(s.stored.Append(1, []byte("s.schedule"), []byte(header), nil), 1)
			s.wakeAt(r.engine.clock.Now)
		}},
	} {
		r, s := newLongStream(t, "")
		r.put("O", `"subjects":["o"]`)
		r.api("STREAM.UPDATE.S", longConfig(c.config))
		s.stored.Delete(s.stored.Append(1, []byte("s.0"), nil, nil))
		c.start(r, s)
		r.engine.runTimers()
		last := s.stored.State().Last
		if s.stored.KnowsAllLast() {
			t.Errorf("%s: the search was done at once", name)
		}
		r.run()
		if s.stored.State().Last != last+1 {
			t.Errorf("%s: %d messages were stored after the search, want 1", name, s.stored.State().Last-last)
		}
	}
}

// newExhaustedConsumer returns an engine whose consumer c has delivered 2n messages. The first n have reached max_deliver.
func newExhaustedConsumer(t *testing.T, n int) (*testEngine, *streamConsumer) {
	r := newTransferEngine(t)
	r.put("S", `"subjects":["s.>"],"retention":"interest"`)
	r.consumer(`"ack_policy":"all","max_ack_pending":-1,"max_deliver":1,"ack_wait":1000000000`)
	for range 2 * n {
		r.engine.streams["S"].stored.Append(1, []byte("s.a"), nil, nil)
	}
	r.pull("inbox", fmt.Sprint(n))
	r.advance(2 * time.Second)
	r.pull("inbox", fmt.Sprint(n))
	c := r.engine.streams["S"].consumers.byName["c"]
	if c.numExhausted() != n || c.numUnacked() != n {
		t.Fatalf("%d messages are exhausted and %d unacked, want %d of each", c.numExhausted(), c.numUnacked(), n)
	}
	return r, c
}

func ackAllOp(seq int) *wire.Op {
	return &wire.Op{Kind: wire.Msg, SID: []byte(sidAck), Subject: fmt.Appendf(nil, "$JS.ACK.S.c.1.%d.1.1.0", seq), Reply: []byte("done"), Content: []byte("\r\n")}
}

func TestAckOfExhaustedMessagesInSteps(t *testing.T) {
	const n = 3 * unackedPerStep
	r, c := newExhaustedConsumer(t, n)
	r.engine.Handle(ackAllOp(n + 1))
	if c.numExhausted() < n-2*deletedPerStep {
		t.Errorf("one step has left only %d messages", c.numExhausted())
	}
	r.expect("ack", r.run(), "done: ")
	if c.stream.stored.State().Messages != n-1 {
		t.Errorf("the stream has %d messages, want %d", c.stream.stored.State().Messages, n-1)
	}
}

func TestDeletionOfAStreamWaitsForAnAck(t *testing.T) {
	const n = 3 * unackedPerStep
	r, c := newExhaustedConsumer(t, n)
	r.engine.Handle(ackAllOp(2 * n))
	sent := r.send(sidAPI, api.Prefix+"STREAM.DELETE.S", "api", "")
	if c.numUnacked() > 0 || sent[0] != "done: " || !strings.Contains(sent[len(sent)-1], `"success":true`) {
		t.Errorf("%d messages are unacked; sent %.300q, want the confirmation and then the answer", c.numUnacked(), sent)
	}
}

// The archive has the unacked messages of the moment of the request, although a client acks them during the backup.
func TestBackupOfManyUnackedInSteps(t *testing.T) {
	const n = 3 * unackedPerStep
	r, _ := newExhaustedConsumer(t, n)
	r.engine.Handle(opOf("STREAM.SNAPSHOT.S", `{"deliver_subject":"backup"}`))
	r.engine.Handle(ackAllOp(2 * n))
	var archive []byte
	for _, chunk := range sentTo("backup", r.run()) {
		chunk, _, _ = strings.Cut(chunk, " reply $JS.SNAPSHOT")
		if chunk != "204" {
			archive = append(archive, chunk...)
		}
	}

	sid := r.beginRestore(`,"retention":"interest"`)
	r.send(sid, "chunks", "chunk", string(archive))
	r.engine.Handle(&wire.Op{Kind: wire.Msg, SID: []byte(sid), Reply: []byte("last"), Content: []byte("\r\n")})
	steps := 0
	for ; len(r.engine.transfers.active) > 0 && steps < 1000; steps++ {
		r.engine.clock.Now++
		r.engine.runTimers()
	}
	s := r.engine.streams["B"]
	if s == nil || steps < 2*n/unackedPerStep {
		t.Fatalf("after %d steps: %q", steps, r.run())
	}
	if c := s.consumers.byName["c"]; c.numExhausted()+c.numUnacked() != 2*n || new(c.Held().Exhausted).First() != 1 || s.stored.State().Messages != 2*n {
		t.Errorf("%d messages are exhausted, %d unacked and %d stored, want %d in all", c.numExhausted(), c.numUnacked(), s.stored.State().Messages, 2*n)
	}
}

// The answer shows the consumer before its first delivery, although a pull request arrives between the steps.
func TestResetOfManySelectedInSteps(t *testing.T) {
	r, s := newLongStream(t, "")
	r.api("CONSUMER.DELETE.S.c", "")
	r.consumer(`"ack_policy":"explicit","deliver_policy":"last_per_subject","filter_subject":"s.*"`)
	r.pull("inbox", "2")
	r.engine.Handle(opOf("CONSUMER.RESET.S.c", ""))
	for s.consumers.byName["c"].Describe().Delivered.Consumer > 0 { // the first steps encode the new state
		r.stepQueue("S")
	}
	if len(r.engine.out.Data) > 0 {
		t.Error("the reset was done at once")
	}
	sent := r.pull("inbox", "3")
	answer, again := sentTo("api", sent), sentTo("inbox", sent)
	if len(answer) != 1 || !strings.Contains(answer[0], `"delivered":{"consumer_seq":0,`) || len(again) != 3 ||
		!strings.Contains(again[0], "$JS.ACK.S.c.1.3.1.") || !strings.Contains(again[2], "$JS.ACK.S.c.1.7.3.") {
		t.Errorf("%.900q, want the answer and the messages 3, 5 and 7", sent)
	}
}

// Events that concern many unacked messages need steps.
func TestManyUnackedInSteps(t *testing.T) {
	const n = 3 * unackedPerStep
	r := newTestEngine(t)
	for range n {
		r.engine.streams["S"].stored.Append(1, []byte("s.a"), nil, nil)
	}
	r.consumer(`"ack_policy":"all","max_ack_pending":-1`)
	r.pull("inbox", fmt.Sprint(n))
	c := r.engine.streams["S"].consumers.byName["c"]

	r.consumer(`"ack_policy":"all","max_ack_pending":-1,"ack_wait":3600000000000`)
	r.advance(time.Hour - time.Second)
	if again, _ := c.Peek(store.Budget{}); again != nil {
		t.Errorf("with a longer ack_wait, message %d is queued", again.Seq)
	}

	r.engine.stale.add(1, Dead)
	r.engine.stale.run()
	r.stepQueue("S")
	if !r.engine.scheduler.HasLongWork() {
		t.Error("one step has queued all messages")
	}
	r.run()
	if again, _ := c.Peek(store.Budget{}); again == nil || again.Seq != 1 {
		t.Errorf("the first queued message is %v, want message 1", again)
	}

	r.engine.Handle(&wire.Op{Kind: wire.Msg, SID: []byte(sidAck), Subject: fmt.Appendf(nil, "$JS.ACK.S.c.1.%d.1.1.0", n-1), Reply: []byte("done"), Content: []byte("\r\n")})
	if len(r.engine.out.Data) > 0 {
		t.Error("the ack was confirmed after one step")
	}
	sent := r.pull("inbox", "5")
	if len(sent) != 2 || sent[0] != "done: " || !strings.Contains(sent[1], fmt.Sprintf(".c.2.%d.", n)) {
		t.Errorf("%.300q, want the confirmation and the last message", sent)
	}
}

// newDiskEngine returns an engine whose stream S is on disk. crash commits the staged changes, and replaces the engine.
func newDiskEngine(t *testing.T) (r *testEngine, crash func()) {
	r, fs := newTestEngine(t), vfs.Memory()
	r.api("STREAM.DELETE.S", "")
	open := func() {
		disk, err := store.Open(store.Config{FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		r.engine = r.engine.NewEngine(r.engine.account, "", r.engine.findSubscriber, r.engine.clock.Now)
		r.engine.Disk = disk
		r.engine.restore(disk)
	}
	open()
	r.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`)
	return r, func() {
		if err := r.engine.Disk.Close(); err != nil {
			t.Fatal(err)
		}
		open()
	}
}

// A long list of selected messages is stored in steps. A crash between the steps of a reset leaves the old state.
func TestManySelectedAreStored(t *testing.T) {
	testenv.NeedAll(t)
	const n = store.Millisecond*16 + 100 // one unit of work encodes 16 sequences
	r, crash := newDiskEngine(t)
	for i := range n {
		r.engine.streams["S"].stored.Append(1, fmt.Append(nil, "s.", i), nil, nil)
	}
	expect := func(when string, unacked int) {
		t.Helper()
		crash()
		r.run()
		if c := r.state().Held(); c.Unacked.Len() != unacked || len(c.Selected) != n-unacked || c.Selected[0] != uint64(unacked+1) || c.Selected[n-unacked-1] != n {
			t.Fatalf("%s: %d messages are unacked and %d selected, want %d and %d", when, c.Unacked.Len(), len(c.Selected), unacked, n-unacked)
		}
	}
	r.consumer(`"ack_policy":"explicit","deliver_policy":"last_per_subject","filter_subject":"s.*"`)
	r.pull("inbox", "2")
	expect("after the creation", 2)

	r.engine.Handle(opOf("CONSUMER.RESET.S.c", ""))
	if r.state().numUnacked() == 0 {
		t.Fatal("the reset was done at once")
	}
	expect("during the reset", 2)

	r.engine.Handle(opOf("CONSUMER.RESET.S.c", ""))
	r.run()
	r.pull("inbox", "1")
	expect("after the reset", 1)
}

// In a burst of long requests for different streams, only the first few do a step before other input is handled. All
// are answered.
func TestBurstOfLongRequests(t *testing.T) {
	testenv.NeedAll(t)
	const streams = 2 * tasks.MaxInputWork / store.Millisecond
	r := newTestEngine(t)
	e := r.engine
	for i := range streams {
		name := fmt.Sprint("L", i)
		r.put(name, `"subjects":["`+name+`.*"]`)
		for n := range longStream - 1 {
			e.streams[name].stored.Append(1, fmt.Append(nil, name, ".", n), nil, nil)
		}
		e.streams[name].stored.Append(1, []byte(name+".rare"), nil, nil)
	}
	start := e.meter.Work()
	for i := range streams {
		e.Handle(opOf(fmt.Sprint("STREAM.MSG.GET.L", i), `{"seq":2,"next_by_subj":"*.rare"}`))
	}
	if work := e.meter.Since(start); work > tasks.MaxInputWork+2*store.Millisecond {
		t.Errorf("the requests have caused %d units of work at once", work)
	}
	e.Handle(opOf("STREAM.MSG.GET.L0", `{"seq":7}`))
	if len(e.out.Data) > 0 {
		t.Error("a further search was done at once")
	}
	r.engine.Handle(streamOp("1:S", "s.a", ""))
	if e.streams["S"].stored.State().Messages != 1 {
		t.Error("the message for another stream must wait")
	}
	if answers := strings.Join(r.run(), "\n"); strings.Count(answers, fmt.Sprint(`"seq":`, longStream)) != streams || !strings.Contains(answers, `"seq":7,`) {
		t.Error(answers)
	}
}

// Timers that have more work take turns with the input.
func TestBusyTimersTakeTurns(t *testing.T) {
	e := newTestEngine(t).engine
	const perRound = tasks.MaxTimerWork / store.Millisecond
	calls := make([]int, 2*perRound)
	for i := range calls {
		e.scheduler.Add(&tasks.Timer{At: e.clock.Now, Run: func() int64 { calls[i]++; e.meter.Add(store.Millisecond); return e.clock.Now }})
	}
	for _, want := range []int{perRound, 2 * perRound} {
		e.runTimers()
		e.clock.Now++
		if slices.Max(calls) != 1 || len(slices.DeleteFunc(slices.Clone(calls), func(n int) bool { return n == 0 })) != want {
			t.Fatalf("calls of the timers: %v, want one for %d of them", calls, want)
		}
	}
	ran := false
	woken := &streamConsumer{stream: e.streams["S"], timer: tasks.Timer{At: math.MaxInt64, Run: func() int64 { ran = true; return math.MaxInt64 }}}
	e.scheduler.Add(&woken.timer)
	for range 4 {
		e.clock.Now += 10
		woken.wake()
		e.runTimers()
	}
	if !ran {
		t.Error("a consumer that is woken again and again never runs")
	}
}

// A reset replaces the stored state of a consumer. Its unacked messages are not back after a crash.
func TestResetIsStored(t *testing.T) {
	r, crash := newDiskEngine(t)
	r.publish("a", "b", "c")
	r.consumer(`"ack_policy":"explicit"`)
	r.pull("inbox", "3")
	r.api("CONSUMER.RESET.S.c", `{"seq":2}`)
	r.pull("inbox", "1")
	crash()
	if c := r.state(); c.numUnacked() != 1 || !new(c.Held().Unacked).Has(2) || c.Next() != 3 || c.numPending() != 1 {
		t.Errorf("unacked are %v, the next message is %d, and %d are pending; want 2, 3 and 1", c.Held().Unacked, c.Next(), c.numPending())
	}
}

// An ack for many messages is complete and on disk when it is confirmed, whatever follows it.
func TestAckOfManyIsFinished(t *testing.T) {
	const n = 3 * deletedPerStep
	for name, follow := range map[string]func(*Engine){
		"nothing": func(*Engine) {},
		"reset":   func(e *Engine) { e.Handle(opOf("CONSUMER.RESET.S.c", "")) },
		"delete":  func(e *Engine) { e.Handle(opOf("CONSUMER.DELETE.S.c", "")) },
		"stop":    (*Engine).Stop,
	} {
		r := newTestEngine(t)
		r.api("STREAM.DELETE.S", "")
		disk, err := store.Open(store.Config{FS: vfs.Memory()})
		if err != nil {
			t.Fatal(err)
		}
		r.engine.Disk = disk
		r.api("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"]}`)
		for range n {
			r.engine.streams["S"].stored.Append(1, []byte("s.a"), nil, nil)
		}
		r.consumer(`"ack_policy":"all","max_ack_pending":-1`)
		r.pull("inbox", fmt.Sprint(n))
		c := r.engine.streams["S"].consumers.byName["c"]
		if err := disk.Take().Commit(); err != nil {
			t.Fatal(err)
		}
		r.engine.Handle(&wire.Op{Kind: wire.Msg, SID: []byte(sidAck), Subject: fmt.Appendf(nil, "$JS.ACK.S.c.1.%d.1.1.0", n), Reply: []byte("done"), Content: []byte("\r\n")})
		follow(r.engine)
		if sent := r.run(); !slices.Contains(sent, "done: ") || !disk.Urgent() || c.Describe().AckFloor.Stream != n {
			t.Errorf("%s: sent %.200q, urgent: %v, ack floor %d", name, sent, disk.Urgent(), c.Describe().AckFloor.Stream)
		}
	}
}

// A broker that stops stores the messages that wait for a search.
func TestStopStoresWaitingMessages(t *testing.T) {
	r, s := newLongStream(t, "")
	s.stored.Delete(s.stored.Append(1, []byte("s.0"), nil, nil))
	r.engine.Handle(publishOp("s.0", "first", expectedSubjectSeq+": 3\r\n"))
	r.engine.Stop()
	if s.stored.State().Last != longStream+2 {
		t.Errorf("the last message is %d, want %d", s.stored.State().Last, longStream+2)
	}
}

// A long answer is not part of the output, unless a stream would then store it.
func TestLongAnswer(t *testing.T) {
	r := newTestEngine(t)
	stored := r.engine.streams["S"].stored
	stored.Append(1, []byte("s.a"), nil, nil)
	stored.Skip(100_000)
	for reply, want := range map[string]int{"inbox": 1, "s.a": 0} {
		op := opOf("STREAM.INFO.S", `{"deleted_details":true}`)
		op.Reply, r.engine.out.Long = []byte(reply), nil
		r.engine.Handle(op)
		if sent := r.run(); len(r.engine.out.Long) != want || len(sent) != 1-want {
			t.Errorf("%s: %d long answers and %d others", reply, len(r.engine.out.Long), len(sent))
		}
	}
}
