package engine

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// crowd is a number of consumers for which some hundred messages need several steps.
const crowd = 300

// newCrowdedStream returns an engine whose stream S has messages to s.a, and crowd consumers without a filter.
func newCrowdedStream(t *testing.T, config string, messages int) (*testEngine, *stream) {
	r := newTestEngine(t)
	r.api("STREAM.UPDATE.S", longConfig(config))
	s := r.engine.streams["S"]
	for range messages {
		s.stored.Append(r.engine.clock.Now, []byte("s.a"), nil, nil)
	}
	r.addConsumers(crowd, `"max_ack_pending":-1`)
	return r, s
}

func streamOp(sid, subject, reply string) *wire.Op {
	return &wire.Op{Kind: wire.Msg, SID: []byte(sid), Subject: []byte(subject), Reply: []byte(reply), Content: []byte("m\r\n")}
}

// handleAndClear passes a message to the engine, and then overwrites it, as the next read does.
func (r *testEngine) handleAndClear(op *wire.Op) {
	r.engine.Handle(op)
	clear(op.Subject)
	clear(op.Reply)
	clear(op.Content)
}

// largestChange runs the timers until none is due. It returns the largest change of count in one call of runTimers.
func (r *testEngine) largestChange(count func() uint64) (largest int) {
	for e := r.engine; e.scheduler.Next() <= e.clock.Now+1; e.clock.Now++ {
		before := int(count())
		e.runTimers()
		largest = max(largest, int(count())-before, before-int(count()))
	}
	return largest
}

// A step removes few messages if each has many consumers.
func TestRemovalBesideManyConsumers(t *testing.T) {
	testenv.NeedAll(t)
	const messages, limit = 1000, 200
	for name, c := range map[string]struct{ config, request, payload string }{
		"purge of a subject": {"", "STREAM.PURGE.S", `{"filter":"s.a"}`},
		"purge with keep":    {"", "STREAM.PURGE.S", `{"keep":1}`},
		"max_msgs":           {"", "STREAM.UPDATE.S", longConfig(`,"max_msgs":1`)},
		"per subject":        {"", "STREAM.UPDATE.S", longConfig(`,"max_msgs_per_subject":1`)},
		"max_age":            {"", "STREAM.UPDATE.S", longConfig(`,"max_age":1000000000`)},
		"max_age with TTLs":  {`,"allow_msg_ttl":true`, "STREAM.UPDATE.S", longConfig(`,"max_age":1000000000,"allow_msg_ttl":true`)},
	} {
		r, s := newCrowdedStream(t, c.config, messages)
		removed := func() uint64 { return messages - s.stored.State().Messages }
		r.engine.clock.Now += int64(2 * time.Second)
		r.engine.Handle(opOf(c.request, c.payload))
		if largest := max(int(removed()), r.largestChange(removed)); largest > limit || removed() < messages-1 {
			t.Errorf("%s: %d messages were removed, up to %d at once", name, removed(), largest)
		}
	}
}

// One ack for many messages of an interest stream leaves most deletions to later steps.
func TestAckBesideManyConsumers(t *testing.T) {
	testenv.NeedAll(t)
	r, s := newCrowdedStream(t, `,"retention":"interest"`, 0)
	for range deletedPerStep {
		s.stored.Append(1, []byte("s.a"), nil, nil)
	}
	r.consumer(`"ack_policy":"all"`)
	deliveries := r.pull("inbox", fmt.Sprint(deletedPerStep))
	for _, c := range s.consumers.inOrder {
		if c.Name != "c" {
			c.takeAll()
		}
	}
	_, reply, _ := strings.Cut(deliveries[deletedPerStep-1], " reply ")
	r.engine.Handle(&wire.Op{Kind: wire.Msg, SID: []byte(sidAck), Subject: []byte(reply), Content: []byte("\r\n")})
	if n := s.stored.State().Messages; n < deletedPerStep/2 {
		t.Errorf("only %d messages are left after one step", n)
	}
	r.run()
	if s.stored.State().Messages > 0 {
		t.Errorf("%d messages are left", s.stored.State().Messages)
	}
}

// A burst of costly messages waits, and so do the later requests and acks of its stream. Another stream does not wait.
func TestCostlyInputWaits(t *testing.T) {
	const messages = 1000
	r, s := newCrowdedStream(t, "", 1)
	r.api("STREAM.CREATE.T", `{"name":"T","subjects":["t"],"storage":"memory"}`)
	_, ackSubject, _ := strings.Cut(r.pullFrom(0, 1)[0], " reply ")
	for range messages {
		r.handleAndClear(streamOp("1:S", "s.a", "stored"))
	}
	r.handleAndClear(&wire.Op{Kind: wire.Msg, SID: []byte(sidAck), Subject: []byte(ackSubject), Reply: []byte("acked"), Content: []byte("\r\n")})
	r.handleAndClear(opOf("STREAM.PURGE.S", ""))
	r.handleAndClear(streamOp("1:S", "s.a", "stored"))
	r.handleAndClear(streamOp(r.engine.streams["T"].sids["t"], "t", "other"))
	if n := s.stored.State().Messages; n > messages/4 || r.engine.streams["T"].stored.State().Messages != 1 {
		t.Errorf("S has stored %d messages at once, or T must wait", n)
	}
	sent := r.run()
	want := []string{"acked: ", fmt.Sprintf(`"purged":%d}`, messages+1), fmt.Sprintf(`stored: {"stream":"S","seq":%d}`, messages+2)}
	if last := sent[len(sent)-len(want):]; !slices.EqualFunc(last, want, strings.Contains) || len(sentTo("stored", sent)) != messages+1 {
		t.Errorf("the last answers are %q, want %q", last, want)
	}
	r.engine.Handle(streamOp("1:S", "s.a", ""))
	if s.stored.State().Messages != 2 {
		t.Error("a message after the burst must wait")
	}
}

// Each waiting message gets an answer if a waiting request deletes the stream, also while the broker stops.
func TestWaitingRequestDeletesTheStream(t *testing.T) {
	for _, stop := range []bool{false, true} {
		r, _ := newCrowdedStream(t, "", 0)
		for range 500 {
			r.handleAndClear(streamOp("1:S", "s.a", ""))
		}
		r.handleAndClear(opOf("STREAM.DELETE.S", ""))
		r.handleAndClear(streamOp("1:S", "s.a", "late"))
		r.handleAndClear(opOf("STREAM.INFO.S", ""))
		if len(r.engine.streams) == 0 {
			t.Fatal("the request did not wait")
		}
		if stop {
			r.engine.Stop()
		}
		sent := r.run()
		answers := append(sentTo("late", sent), sentTo("api", sent)...)
		if want := []string{"503", `"success":true`, "stream not found"}; !slices.EqualFunc(answers, want, strings.Contains) {
			t.Errorf("stop %v: %q, want %q", stop, answers, want)
		}
	}
}

// Requests that concern no stream have a queue of their own.
func TestBurstOfLists(t *testing.T) {
	const requests = 200
	r := newTestEngine(t)
	for i := range 100 {
		r.api(fmt.Sprint("STREAM.CREATE.N", i), fmt.Sprintf(`{"name":"N%d","storage":"memory"}`, i))
	}
	for range requests {
		r.handleAndClear(opOf("STREAM.NAMES", ""))
	}
	r.handleAndClear(streamOp("1:S", "s.a", ""))
	if r.engine.streams["S"].stored.State().Messages != 1 || r.engine.scheduler.QueueOf("").InputsWaiting() < requests/2 {
		t.Errorf("the message must wait, or only %d requests do", r.engine.scheduler.QueueOf("").InputsWaiting())
	}
	if answers := sentTo("api", r.run()); len(answers) != requests {
		t.Errorf("%d answers, want %d", len(answers), requests)
	}
}

// The messages that a consumer skips count for its step, even if it finds one now and then.
func TestSkippedMessagesEndAStep(t *testing.T) {
	const matches, distance = 100, 500
	r := newTestEngine(t)
	stored := r.engine.streams["S"].stored
	for i := range matches * distance {
		stored.Append(1, fmt.Append(nil, "s.", i%distance), nil, nil)
	}
	r.consumer(`"ack_policy":"none","filter_subject":"s.7"`)
	r.engine.Handle(opOf("CONSUMER.MSG.NEXT.S.c", fmt.Sprint(matches)))
	delivered := func() uint64 { return r.state().Describe().Delivered.Consumer }
	if largest := r.largestChange(delivered); largest > matches/4 || delivered() != matches {
		t.Errorf("%d deliveries, up to %d at once", delivered(), largest)
	}
}

// New messages do not replace those that a direct get with multi_last has yet to send.
func TestNewMessagesWaitForMultiLast(t *testing.T) {
	const keys = 100
	r := newTestEngine(t)
	r.api("STREAM.UPDATE.S", longConfig(`,"max_msgs_per_subject":1`))
	for i := range keys {
		r.engine.streams["S"].stored.Append(1, fmt.Append(nil, "s.", i), nil, make([]byte, 64<<10))
	}
	r.engine.Handle(opOf("DIRECT.GET.S", `{"multi_last":["s.*"]}`))
	if len(r.engine.out.Data) > keys*64<<10 {
		t.Error("all messages were read in one step")
	}
	r.engine.Handle(streamOp("1:S", fmt.Sprint("s.", keys-1), "stored"))
	sent := r.run()
	if answers := sentTo("api", sent); len(answers) != keys+1 || !strings.Contains(answers[keys], "204 EOB") || len(sentTo("stored", sent)) != 1 {
		t.Errorf("%d answers, the last one is %.60q", len(answers), answers[len(answers)-1])
	}
}

// Timers share a budget, also those of different accounts. The accounts take turns.
func TestTimersShareABudget(t *testing.T) {
	first := newTestEngine(t).engine
	second := first.NewEngine(Account{Name: "B"}, "", first.findSubscriber, first.clock.Now)
	var calls [2]int
	for i, e := range []*Engine{first, second} {
		for range 10 {
			e.scheduler.Add(&tasks.Timer{Run: func() int64 { calls[i]++; first.meter.Add(store.Millisecond); return math.MaxInt64 }})
		}
	}
	now := time.Now()
	for _, want := range [][2]int{{0, 2}, {2, 2}, {2, 4}} {
		if next := first.RunTimers(now); calls != want || next > clock.Monotonic(now) {
			t.Fatalf("calls of the timers: %v, want %v and more at once", calls, want)
		}
	}
}

// The waiting input is limited by its work, too. Meanwhile, a consumer whose pull request may wait is not inactive.
func TestWaitingWorkIsLimited(t *testing.T) {
	r, s := newCrowdedStream(t, "", 0)
	r.consumer(`"inactive_threshold":1000000000`)
	for s.queue.IsOpen() {
		r.engine.Handle(streamOp("1:S", "s.a", ""))
	}
	for i := range 100 {
		s.queue.Wait(tasks.Task{Size: tasks.Overhead, Step: tasks.Once(func() { r.engine.meter.Add(tasks.MaxWaitingWork / 11) })})
		r.engine.scheduler.Relieve()
		if i == 2 {
			s.queue.Step() // shows what a request costs
		}
	}
	if n := s.queue.InputsWaiting(); n == 0 || n > 11 {
		t.Errorf("%d requests wait, want 11 at most", n)
	}
	r.engine.clock.Now += int64(time.Minute)
	s.consumers.byName["c"].run()
	if s.consumers.byName["c"] == nil {
		t.Error("the consumer was removed")
	}
}

// A message wakes no consumer that could not deliver it.
func TestMessageWakesOnlyConsumersWithRequests(t *testing.T) {
	r := newTestEngine(t)
	r.addConsumers(2, `"filter_subject":"s.a"`)
	r.pullFrom(1, 1)
	r.engine.Handle(streamOp("1:S", "s.a", ""))
	if c := r.engine.streams["S"].consumers.byName; r.isSet(&c["c0"].timer) || !r.isSet(&c["c1"].timer) {
		t.Error("want only the consumer with a pull request to be woken")
	}
}

// After a failure of the store, all waiting messages get the same error as new ones.
func TestWaitingInputAfterAFailure(t *testing.T) {
	const messages = tasks.MaxInputWork / 2 // each needs more than 2 units of work, so they need several steps
	r, _ := newDiskEngine(t)
	s := r.engine.streams["S"]
	s.queue.Wait(tasks.Task{Step: tasks.Once(func() {})})
	for range messages {
		r.engine.Handle(streamOp(s.sids["s.>"], "s.a", "stored"))
	}
	r.engine.Suspend(nil, errors.New("broken"))
	if n := strings.Count(fmt.Sprint(r.run()), "the store has failed"); n != messages {
		t.Errorf("%d messages were refused, want %d", n, messages)
	}
}

// A direct get with multi_last gets all its messages, although a copy or a request would remove the last one.
func TestCopiesAndRequestsWaitForMultiLast(t *testing.T) {
	const keys = 100
	for _, c := range []struct {
		name        string
		earlierWork int // with MaxInputWork, even the first step waits
		remove      func(*testEngine)
	}{
		{"copy", 0, func(r *testEngine) { r.engine.Handle(streamOp("1:S", fmt.Sprint("s.", keys-1), "")) }},
		{"request", 0, func(r *testEngine) { r.engine.Handle(opOf("STREAM.PURGE.A", "")) }},
		{"request after a late first step", tasks.MaxInputWork, func(r *testEngine) {
			r.stepQueue("A")
			r.engine.Handle(opOf("STREAM.PURGE.A", ""))
		}},
	} {
		r := newTestEngine(t)
		r.put("A", `"sources":[{"name":"S"}],"max_msgs_per_subject":1,"allow_direct":true`)
		stored := r.engine.streams["A"].stored
		for i := range searchedPerStep {
			stored.Append(1, fmt.Append(nil, "other.", i), nil, nil)
		}
		for i := range keys {
			stored.Append(1, fmt.Append(nil, "s.", i), nil, make([]byte, 16<<10))
		}
		get := opOf("DIRECT.GET.A", `{"multi_last":["s.*"]}`)
		get.Reply = []byte("get")
		r.engine.scheduler.FirstStep(func() (done bool) {
			r.engine.meter.Add(c.earlierWork)
			return false
		})
		r.engine.Handle(get)
		c.remove(r)
		if answers := sentTo("get", r.run()); len(answers) != keys+1 || !strings.Contains(answers[keys], "204 EOB") {
			t.Errorf("%s: %d answers, the last one is %.60q", c.name, len(answers), answers[len(answers)-1])
		}
		if _, kept := stored.Get(searchedPerStep + keys); kept {
			t.Errorf("%s: the last message was not removed afterwards", c.name)
		}
	}
}
