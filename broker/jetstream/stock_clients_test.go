//go:build slow

package jetstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// Programs with nats.go get the same results from Vigil and from nats-server.
func TestProgramsLikeStock(t *testing.T) {
	t.Parallel()
	ours := start(t, t.TempDir()).URL()
	stock := natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir()}).ClientURL()
	for _, program := range []struct {
		name string
		run  func(*recorder)
	}{
		{"management", managesStreams}, {"publishing", publishes}, {"push", subscribes}, {"queue", sharesWork}, {"pull", pulls},
		{"acknowledging", acknowledges}, {"consumers", managesConsumers}, {"key-value", keepsValues}, {"objects", keepsObjects},
	} {
		t.Run(program.name, func(t *testing.T) {
			t.Parallel()
			var outcome [2][]string
			var both sync.WaitGroup
			for i, url := range []string{ours, stock} {
				d := newRecorder(t, url)
				both.Go(func() {
					program.run(d)
					outcome[i] = d.lines
				})
			}
			both.Wait()
			for i, line := range outcome[1] {
				if i >= len(outcome[0]) || outcome[0][i] != line {
					t.Errorf("line %d: got %q, want %q", i, outcome[0][min(i, len(outcome[0])):min(i+1, len(outcome[0]))], line)
				}
			}
		})
	}
}

// recorder records the results of a program's calls.
type recorder struct {
	nc    *nats.Conn
	old   nats.JetStreamContext
	js    jetstream.JetStream
	ctx   context.Context
	lines []string
}

func newRecorder(t *testing.T, url string) *recorder {
	nc := streamtest.Connect(t, url)
	old, err := nc.JetStream(nats.MaxWait(testenv.Patience))
	if err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	return &recorder{nc: nc, old: old, js: js, ctx: ctx}
}

// record adds a line with values. For errors of the API, it only includes the code, because the
// texts may differ.
func (d *recorder) record(what string, values ...any) {
	line := what + ":"
	for _, v := range values {
		var modern *jetstream.APIError
		var old *nats.APIError
		err, _ := v.(error)
		switch {
		case errors.As(err, &modern):
			v = fmt.Sprint("error ", modern.Code, "/", modern.ErrorCode)
		case errors.As(err, &old):
			v = fmt.Sprint("error ", old.Code, "/", old.ErrorCode)
		}
		line += fmt.Sprintf(" %+v", v)
	}
	d.lines = append(d.lines, line)
}

// stream creates a stream with the old API and publishes messages to it.
func (d *recorder) stream(name string, config nats.StreamConfig, messages int) {
	config.Name = name
	if config.Subjects == nil {
		config.Subjects = []string{name + ".>"}
	}
	info, err := d.old.AddStream(&config)
	d.record("stream "+name, err)
	if err == nil {
		info.Config.Metadata = nil
		d.record("config", info.Config)
	}
	for i := range messages {
		_, err := d.old.Publish(fmt.Sprintf("%s.%d", name, i%3), fmt.Append(nil, i))
		if err != nil {
			d.record("publish", err)
		}
	}
}

func managesStreams(d *recorder) {
	d.stream("M", nats.StreamConfig{MaxMsgsPerSubject: 5, AllowDirect: true, Description: "d"}, 20)
	info, err := d.old.StreamInfo("M", &nats.StreamInfoRequest{DeletedDetails: true, SubjectsFilter: ">"})
	d.record("info", err, info.State.Msgs, info.State.Bytes, info.State.FirstSeq, info.State.LastSeq, info.State.NumDeleted, info.State.Deleted, info.State.Subjects, info.State.NumSubjects)
	for _, seq := range []uint64{0, 1, 10, 20, 21} {
		m, err := d.old.GetMsg("M", seq)
		d.record("get", seq, err)
		if err == nil {
			d.record("message", m.Subject, m.Sequence, string(m.Data), m.Header)
		}
		if m, err := d.old.GetMsg("M", seq, nats.DirectGet()); err == nil {
			m.Header.Del("Nats-Time-Stamp")
			d.record("message", m.Subject, m.Sequence, string(m.Data), m.Header)
		}
		if m, err := d.old.GetMsg("M", seq, nats.DirectGetNext("M.1")); err == nil {
			d.record("next", m.Subject, m.Sequence)
		}
	}
	m, err := d.old.GetLastMsg("M", "M.2")
	d.record("last", err, m.Sequence)
	_, err = d.old.GetLastMsg("M", "M.9")
	d.record("no last", err)
	d.record("delete", d.old.DeleteMsg("M", 15), d.old.SecureDeleteMsg("M", 16), d.old.DeleteMsg("M", 15), d.old.DeleteMsg("M", 999), d.old.DeleteMsg("N", 1))
	d.record("purge", d.old.PurgeStream("M", &nats.StreamPurgeRequest{Subject: "M.0", Keep: 1}), d.old.PurgeStream("M", &nats.StreamPurgeRequest{Sequence: 12}),
		d.old.PurgeStream("M", &nats.StreamPurgeRequest{Sequence: 12, Keep: 1}), d.old.PurgeStream("N"))
	info, err = d.old.StreamInfo("M")
	d.record("info", err, info.State.Msgs, info.State.FirstSeq, info.State.LastSeq, info.State.NumDeleted)
	for _, config := range []nats.StreamConfig{
		{Name: "M", Subjects: []string{"M.>", "more"}, MaxMsgs: 2},
		{Name: "M", Subjects: []string{"M.>"}, Storage: nats.MemoryStorage},
		{Name: "M", Subjects: []string{"M.>"}, Retention: nats.WorkQueuePolicy},
		{Name: "M", Subjects: []string{"M.>"}, Replicas: 3},
		{Name: "missing"}, {Name: "M", Subjects: []string{"M.>"}, MaxAge: time.Millisecond},
	} {
		info, err := d.old.UpdateStream(&config)
		d.record("update", err)
		if err == nil {
			d.record("now", info.State.Msgs, info.Config.Subjects, info.Config.MaxMsgs)
		}
	}
	for _, config := range []nats.StreamConfig{
		{Name: "a.b"}, {Name: "a b"}, {Name: ""}, {Name: "M"}, {Name: "O", Subjects: []string{"M.1"}}, {Name: "O", Subjects: []string{"x", "x"}},
		{Name: "O", Subjects: []string{"a..b"}}, {Name: "O", Subjects: []string{">"}}, {Name: "O", Subjects: []string{"$JS.API.>"}}, {Name: "O", Replicas: 2},
		{Name: "O", Discard: nats.DiscardNew, DiscardNewPerSubject: true}, {Name: "O", Duplicates: time.Hour, MaxAge: time.Minute}, {Name: "O", MaxBytes: -2},
		{Name: "O", FirstSeq: 100, Metadata: map[string]string{"a": "b"}}, {Name: "P", Sealed: true}, {Name: "Q", ConsumerLimits: nats.StreamConsumerLimits{MaxAckPending: 5}},
	} {
		info, err := d.old.AddStream(&config)
		d.record("create "+config.Name, err)
		if err == nil {
			info.Config.Metadata = nil
			d.record("config", info.Config, info.State.FirstSeq, info.State.LastSeq)
		}
	}
	ack, err := d.old.Publish("O", nil)
	d.record("first sequence", ack, err)
	name, err := d.old.StreamNameBySubject("M.1")
	d.record("by subject", name, err)
	_, err = d.old.StreamNameBySubject("missing")
	d.record("by subject", err)
	for name := range d.old.StreamNames(nats.StreamListFilter("M.>")) {
		d.record("named", name)
	}
	d.record("delete stream", d.old.DeleteStream("O"), d.old.DeleteStream("O"))
}

func publishes(d *recorder) {
	d.stream("P", nats.StreamConfig{MaxMsgSize: 100, Discard: nats.DiscardNew, MaxMsgs: 8, AllowRollup: true}, 2)
	for _, options := range [][]nats.PubOpt{
		{nats.ExpectStream("P")}, {nats.ExpectStream("X")}, {nats.ExpectLastSequence(3)}, {nats.ExpectLastSequence(3)}, {nats.ExpectLastSequencePerSubject(0)},
		{nats.MsgId("a")}, {nats.MsgId("a")}, {nats.ExpectLastMsgId("a")}, {nats.ExpectLastMsgId("b")}, {nats.MsgTTL(time.Minute)},
		{nats.ExpectLastSequencePerSubject(5)}, {nats.ExpectLastSequencePerSubject(6)},
	} {
		ack, err := d.old.Publish("P.x", []byte("x"), options...)
		d.record("publish", ack, err)
	}
	for _, header := range []nats.Header{{"Nats-Rollup": {"sub"}}, {"Nats-Rollup": {"x"}}, {"Nats-Incr": {"1"}}, {"Nats-Schedule": {"@at 2030-01-01T00:00:00Z"}},
		{"Nats-Batch-Id": {"x"}, "Nats-Batch-Sequence": {"1"}}, {"A": {"b", "c"}}, {"Nats-Rollup": {"all"}}} {
		ack, err := d.old.PublishMsg(&nats.Msg{Subject: "P.x", Header: header})
		d.record(fmt.Sprint("publish ", header), ack, err)
	}
	_, err := d.old.Publish("P.x", make([]byte, 101))
	d.record("too long", err)
	_, err = d.old.Publish("missing", nil, nats.RetryAttempts(0))
	d.record("no stream", err)
	for i := range 10 {
		future, err := d.old.PublishAsync("P.async", fmt.Append(nil, i))
		if err != nil {
			d.record("async", err)
			continue
		}
		select {
		case ack := <-future.Ok():
			d.record("async", ack)
		case err := <-future.Err():
			d.record("async", err)
		}
	}
}

// receive records the next count messages of a subscription.
func (d *recorder) receive(what string, sub *nats.Subscription, count int) {
	for range count {
		m, err := sub.NextMsg(testenv.Patience)
		if err != nil {
			d.record(what, err)
			return
		}
		meta, err := m.Metadata()
		if err != nil {
			d.record(what, m.Subject, string(m.Data), err)
			continue
		}
		d.record(what, m.Subject, string(m.Data), m.Header, meta.Sequence, meta.NumPending, meta.NumDelivered, meta.Stream)
	}
	_, err := sub.ConsumerInfo() // its answer follows the messages that the consumer has sent
	more, _, pendingErr := sub.Pending()
	d.record(what+" has more", more, err, pendingErr)
}

func subscribes(d *recorder) {
	d.stream("S", nats.StreamConfig{}, 9)
	for i, c := range []struct {
		subject string
		count   int
		options []nats.SubOpt
	}{
		{"S.>", 9, nil}, {"S.1", 3, []nats.SubOpt{nats.DeliverAll()}}, {"S.>", 1, []nats.SubOpt{nats.DeliverLast()}}, {"S.>", 3, []nats.SubOpt{nats.DeliverLastPerSubject()}},
		{"S.>", 0, []nats.SubOpt{nats.DeliverNew()}}, {"S.2", 2, []nats.SubOpt{nats.StartSequence(4)}}, {"S.>", 9, []nats.SubOpt{nats.StartTime(time.Unix(1000, 0))}},
		{"S.>", 9, []nats.SubOpt{nats.OrderedConsumer()}}, {"S.>", 9, []nats.SubOpt{nats.OrderedConsumer(), nats.HeadersOnly()}}, {"S.>", 9, []nats.SubOpt{nats.AckNone()}},
		{"S.>", 4, []nats.SubOpt{nats.MaxAckPending(4)}}, {"S.>", 9, []nats.SubOpt{nats.AckAll(), nats.Durable("all")}}, {"S.>", 9, []nats.SubOpt{nats.EnableFlowControl(), nats.IdleHeartbeat(time.Second)}},
		{"", 6, []nats.SubOpt{nats.ConsumerFilterSubjects("S.0", "S.2"), nats.BindStream("S")}}, {"S.>", 9, []nats.SubOpt{nats.ConsumerName("named"), nats.Description("x")}},
		{"S.>", 9, []nats.SubOpt{nats.ReplayOriginal()}}, {"S.>", 9, []nats.SubOpt{nats.ConsumerMemoryStorage(), nats.InactiveThreshold(time.Second)}},
		{"T.>", 0, nil}, {"S.>", 0, []nats.SubOpt{nats.Bind("S", "missing")}}, {"S.>", 0, []nats.SubOpt{nats.EnableFlowControl()}},
	} {
		what := fmt.Sprint("subscription ", i)
		sub, err := d.old.SubscribeSync(c.subject, c.options...)
		d.record(what, err)
		if err != nil {
			continue
		}
		if c.count == 0 {
			_, err := d.old.Publish("S.0", []byte("late"))
			d.receive(what, sub, 1)
			d.record("late", err)
		} else {
			d.receive(what, sub, c.count)
		}
		info, err := sub.ConsumerInfo()
		d.record(what, err)
		if err == nil {
			d.record("info", info.Delivered.Consumer, info.Delivered.Stream, info.AckFloor.Consumer, info.NumAckPending, info.NumPending, info.PushBound)
		}
		if c.count == 0 { // the consumer is removed some time later
			d.record("delete", d.old.DeleteMsg("S", 10))
		}
		d.record(what+" ends", sub.Unsubscribe())
	}
	_, err := d.old.ConsumerInfo("S", "all")
	d.record("a durable one made by a subscription", err)
	_, err = d.old.AddConsumer("S", &nats.ConsumerConfig{Durable: "bound", DeliverSubject: "here", AckPolicy: nats.AckExplicitPolicy})
	d.record("bound", err)
	first, err := d.old.SubscribeSync("S.>", nats.Bind("S", "bound"))
	d.record("first", err)
	d.receive("first", first, 9)
	_, err = d.old.SubscribeSync("S.>", nats.Bind("S", "bound"))
	d.record("second", err)
	d.record("drain", first.Drain())
	_, err = d.old.ConsumerInfo("S", "bound")
	d.record("outlives", err)
}

func sharesWork(d *recorder) {
	d.stream("W", nats.StreamConfig{Retention: nats.WorkQueuePolicy}, 0)
	var mu sync.Mutex
	var got []string
	done := make(chan struct{})
	for range 3 {
		_, err := d.old.QueueSubscribe("W.>", "workers", func(m *nats.Msg) {
			_ = m.AckSync()
			mu.Lock()
			defer mu.Unlock()
			got = append(got, string(m.Data))
			if len(got) == 50 {
				close(done)
			}
		}, nats.ManualAck(), nats.Durable("workers"))
		d.record("member", err)
	}
	for i := range 50 {
		_, err := d.old.Publish("W.a", fmt.Appendf(nil, "%02d", i))
		if err != nil {
			d.record("publish", err)
		}
	}
	select {
	case <-done:
	case <-d.ctx.Done():
	}
	mu.Lock()
	slices.Sort(got)
	d.record("handled", got)
	mu.Unlock()
	info, err := d.old.StreamInfo("W")
	d.record("left", err, info.State.Msgs)
	for _, config := range []nats.ConsumerConfig{{Durable: "a", AckPolicy: nats.AckExplicitPolicy}, {Durable: "a", AckPolicy: nats.AckNonePolicy, FilterSubject: "W.b"}} {
		_, err := d.old.AddConsumer("W", &config)
		d.record("another consumer", err)
	}
	d.stream("I", nats.StreamConfig{Retention: nats.InterestPolicy}, 3)
	sub, err := d.old.PullSubscribe("I.>", "i")
	d.record("interest", err)
	for i := range 3 {
		ack, err := d.old.Publish("I.a", fmt.Append(nil, i))
		d.record("publish", ack, err)
	}
	batch, err := sub.Fetch(2)
	for _, m := range batch {
		d.record("ack", string(m.Data), m.AckSync())
	}
	info, _ = d.old.StreamInfo("I")
	d.record("left", err, info.State.Msgs, info.State.FirstSeq)
}

func pulls(d *recorder) {
	d.stream("L", nats.StreamConfig{}, 9)
	sub, err := d.old.PullSubscribe("L.>", "pull", nats.PullMaxWaiting(5), nats.MaxRequestBatch(4), nats.MaxRequestMaxBytes(1000))
	d.record("pull", err)
	fetch := func(what string, sub *nats.Subscription, count int, options ...nats.PullOpt) {
		batch, err := sub.Fetch(count, options...)
		d.record(what, len(batch), err)
		for _, m := range batch {
			d.record("message", string(m.Data), m.Ack())
		}
	}
	fetch("two", sub, 2)
	fetch("too many", sub, 5)
	fetch("four", sub, 4)
	fetch("the rest", sub, 4) // a status ends it
	fetch("none", sub, 1, nats.MaxWait(100*time.Millisecond))
	fetch("too many bytes", sub, 1, nats.PullMaxBytes(2000))
	d.record("unsubscribe", sub.Unsubscribe())
	_, err = d.old.PullSubscribe("L.>", "missing", nats.Bind("L", "missing"))
	d.record("bind to a missing consumer", err)

	c, err := d.js.CreateOrUpdateConsumer(d.ctx, "L", jetstream.ConsumerConfig{Name: "c", AckPolicy: jetstream.AckExplicitPolicy, InactiveThreshold: time.Minute})
	d.record("consumer", err)
	read := func(what string, batch jetstream.MessageBatch, err error) (n int) {
		if err == nil {
			for m := range batch.Messages() {
				n++
				d.record(what, string(m.Data()), m.Ack())
			}
			err = batch.Error()
		}
		if err != nil {
			d.record(what, err)
		}
		return n
	}
	batch, err := c.FetchNoWait(2)
	read("no wait", batch, err)
	batch, err = c.FetchBytes(60) // a status ends it
	read("bytes", batch, err)
	for left := 6; left > 0 && err == nil && d.ctx.Err() == nil; { // they may arrive in several batches
		batch, err = c.Fetch(20, jetstream.FetchMaxWait(200*time.Millisecond))
		left -= read("rest", batch, err)
	}
	batch, err = c.FetchNoWait(2)
	read("nothing", batch, err)
	_, err = c.Next(jetstream.FetchMaxWait(100 * time.Millisecond))
	d.record("next", err)

	ordered, err := d.js.OrderedConsumer(d.ctx, "L", jetstream.OrderedConsumerConfig{FilterSubjects: []string{"L.0", "L.1"}, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 3})
	d.record("ordered", err)
	messages, err := ordered.Messages(jetstream.PullMaxMessages(2))
	d.record("messages", err)
	for range 4 {
		m, err := messages.Next()
		d.record("next", err)
		if err == nil {
			meta, err := m.Metadata()
			d.record("message", string(m.Data()), meta.Sequence, meta.NumPending, err)
		}
	}
	messages.Stop()
	_, err = messages.Next()
	d.record("stopped", err)

	lost, err := d.js.CreateConsumer(d.ctx, "L", jetstream.ConsumerConfig{Durable: "lost", FilterSubject: "L.none"})
	d.record("lost", err)
	messages, err = lost.Messages()
	d.record("messages", err)
	ended := make(chan error, 1)
	go func() { // ends when the consumer is deleted; the test waits for it below
		_, err := messages.Next()
		ended <- err
	}()
	for asked := false; !asked && d.ctx.Err() == nil; {
		info, err := lost.Info(d.ctx)
		asked = err == nil && info.NumWaiting == 1
	}
	d.record("delete", d.js.DeleteConsumer(d.ctx, "L", "lost"))
	d.record("deleted", <-ended)
	messages.Stop()
}

func acknowledges(d *recorder) {
	d.stream("A", nats.StreamConfig{}, 3)
	for i, c := range []struct {
		what string
		do   func(*nats.Msg) error
		// again is set if the message is delivered once more.
		again bool
	}{
		{"nothing", func(*nats.Msg) error { return nil }, true},
		{"nak", func(m *nats.Msg) error { return m.Nak() }, true},
		{"nak with delay", func(m *nats.Msg) error { return m.NakWithDelay(100 * time.Millisecond) }, true},
		{"ack", func(m *nats.Msg) error { return m.AckSync() }, false},
		{"ack twice", func(m *nats.Msg) error { return errors.Join(m.AckSync(), m.Ack()) }, false},
		{"term", func(m *nats.Msg) error { return m.Term() }, false},
	} {
		var wait nats.SubOpt = nats.AckWait(time.Minute)
		if i == 0 { // only one more delivery
			wait = nats.BackOff([]time.Duration{300 * time.Millisecond, time.Minute})
		}
		sub, err := d.old.PullSubscribe("A.1", fmt.Sprint("a", i), wait)
		d.record(c.what, err)
		for times := range 3 {
			batch, err := sub.Fetch(1, nats.MaxWait(map[bool]time.Duration{true: testenv.Patience, false: 200 * time.Millisecond}[times == 0 || times == 1 && c.again]))
			if err != nil {
				d.record(c.what, err)
				break
			}
			meta, err := batch[0].Metadata()
			d.record(c.what, string(batch[0].Data), meta.NumDelivered, meta.Sequence, meta.NumPending, err)
			if times == 0 {
				d.record("said", c.do(batch[0]))
			} else {
				d.record("said", batch[0].AckSync())
			}
		}
		info, err := sub.ConsumerInfo()
		for until := time.Now().Add(testenv.Patience); err == nil && info.NumAckPending > 0 && time.Now().Before(until); {
			info, err = sub.ConsumerInfo() // nats-server handles acks and requests in different goroutines
		}
		d.record("info", err, info.Delivered.Consumer, info.Delivered.Stream, info.AckFloor.Consumer, info.AckFloor.Stream, info.NumAckPending, info.NumRedelivered, info.NumPending)
	}
	none, err := d.old.SubscribeSync("A.>", nats.AckNone())
	d.record("without acknowledgements", err)
	m, err := none.NextMsg(testenv.Patience)
	d.record("first", err, m.Ack(), m.AckSync())
}

func managesConsumers(d *recorder) {
	d.stream("C", nats.StreamConfig{MaxConsumers: 4, ConsumerLimits: nats.StreamConsumerLimits{MaxAckPending: 10, InactiveThreshold: time.Minute}}, 3)
	for i, config := range []jetstream.ConsumerConfig{
		{Durable: "a"}, {Durable: "a"}, {Durable: "a", Description: "changed"}, {Durable: "a", AckPolicy: jetstream.AckNonePolicy}, {Durable: "b", MaxAckPending: 11},
		{Name: "c", BackOff: []time.Duration{time.Second, 2 * time.Second}, MaxDeliver: 2}, {Name: "c", Durable: "d"}, {Name: "x.y"},
		{Name: "e", BackOff: []time.Duration{time.Second, 2 * time.Second}, MaxDeliver: 3}, {Name: "f", FilterSubjects: []string{"C.1", "C.>"}}, {Name: "f", FilterSubject: "C.1", FilterSubjects: []string{"C.2"}},
		{Name: "f", DeliverPolicy: jetstream.DeliverByStartSequencePolicy}, {Name: "f", OptStartSeq: 3}, {Name: "f", FilterSubject: "other"}, {Name: "f", Replicas: 3},
		{Name: "f", SampleFrequency: "x"}, {Name: "f", InactiveThreshold: time.Hour}, {Name: "f", MaxWaiting: 7, Metadata: map[string]string{"a": "b"}}, {Name: "g", HeadersOnly: true}, {Name: "h"}, {Name: "i"},
	} {
		c, err := d.js.CreateConsumer(d.ctx, "C", config)
		d.record(fmt.Sprint("create ", i), err)
		if err == nil {
			info := c.CachedInfo()
			d.record("config", info.Config, info.NumPending)
		}
		c, err = d.js.UpdateConsumer(d.ctx, "C", config)
		d.record(fmt.Sprint("update ", i), err)
		if err == nil {
			d.record("description", c.CachedInfo().Config.Description)
		}
	}
	s, err := d.js.Stream(d.ctx, "C")
	d.record("stream", err, s.CachedInfo().State.Consumers)
	names := s.ConsumerNames(d.ctx)
	for name := range names.Name() {
		d.record("named", name)
	}
	_, err = s.Consumer(d.ctx, "missing")
	d.record("missing", err)
	d.record("delete", s.DeleteConsumer(d.ctx, "a"), s.DeleteConsumer(d.ctx, "a"))
	push, err := s.CreatePushConsumer(d.ctx, jetstream.ConsumerConfig{Durable: "p", DeliverSubject: "to.me", DeliverGroup: "g", AckPolicy: jetstream.AckExplicitPolicy, IdleHeartbeat: time.Second, FlowControl: true})
	d.record("push", err)
	if err != nil {
		return
	}
	got := make(chan string, 10)
	consuming, err := push.Consume(func(m jetstream.Msg) { got <- fmt.Sprint(string(m.Data()), m.DoubleAck(d.ctx)) })
	d.record("consume", err)
	for range 3 {
		select {
		case text := <-got:
			d.record("pushed", text)
		case <-d.ctx.Done():
			d.record("pushed nothing")
		}
	}
	consuming.Stop()
	<-consuming.Closed()
	info, err := push.Info(d.ctx)
	d.record("info", err, info.AckFloor.Stream, info.NumAckPending, info.Config.MaxWaiting)
}

func keepsValues(d *recorder) {
	kv, err := d.js.CreateKeyValue(d.ctx, jetstream.KeyValueConfig{Bucket: "B", History: 3, Description: "d", TTL: time.Hour, MaxValueSize: 100})
	d.record("bucket", err)
	_, err = d.js.CreateKeyValue(d.ctx, jetstream.KeyValueConfig{Bucket: "B"})
	d.record("again", err)
	w, err := kv.WatchAll(d.ctx, jetstream.IncludeHistory())
	d.record("watch", err)
	entry := func(what string, e jetstream.KeyValueEntry, err error) {
		if err != nil || e == nil {
			d.record(what, err, e == nil)
			return
		}
		d.record(what, e.Key(), string(e.Value()), e.Revision(), e.Operation())
	}
	watched := func() { // before another change removes it
		select {
		case e := <-w.Updates():
			entry("watched", e, nil)
		case <-d.ctx.Done():
			d.record("watched nothing")
		}
	}
	watched()
	revision := func(what string) func(uint64, error) { return func(n uint64, err error) { d.record(what, n, err) } }
	revision("create")(kv.Create(d.ctx, "a", []byte("1")))
	watched()
	revision("create again")(kv.Create(d.ctx, "a", []byte("1")))
	revision("put")(kv.Put(d.ctx, "a", []byte("2")))
	watched()
	revision("update")(kv.Update(d.ctx, "a", []byte("3"), 2))
	watched()
	revision("update of another")(kv.Update(d.ctx, "a", []byte("4"), 2))
	revision("put")(kv.PutString(d.ctx, "b.c", "5"))
	watched()
	revision("too long")(kv.Put(d.ctx, "b.c", make([]byte, 101)))
	d.record("delete", kv.Delete(d.ctx, "a", jetstream.LastRevision(1)), kv.Delete(d.ctx, "a"), kv.Delete(d.ctx, "never"))
	watched()
	watched()
	revision("create deleted")(kv.Create(d.ctx, "a", []byte("6")))
	watched()
	e, err := kv.Get(d.ctx, "a")
	entry("get", e, err)
	e, err = kv.GetRevision(d.ctx, "a", 3)
	entry("revision", e, err)
	e, err = kv.GetRevision(d.ctx, "a", 4)
	entry("another's revision", e, err)
	e, err = kv.Get(d.ctx, "missing")
	entry("none", e, err)
	history, err := kv.History(d.ctx, "a")
	d.record("history", len(history), err)
	for _, e := range history {
		entry("was", e, nil)
	}
	d.record("purge", kv.Purge(d.ctx, "a"))
	watched()
	keys, err := kv.Keys(d.ctx)
	d.record("keys", keys, err)
	lister, err := kv.ListKeysFiltered(d.ctx, "b.*")
	d.record("filtered", err)
	for key := range lister.Keys() {
		d.record("key", key)
	}
	d.record("purge deletes", kv.PurgeDeletes(d.ctx, jetstream.DeleteMarkersOlderThan(-1)))
	status, err := kv.Status(d.ctx)
	d.record("status", err, status.Values(), status.History(), status.TTL(), status.Bucket(), status.IsCompressed())
	revision("marker")(kv.PutString(d.ctx, "marker", ""))
	watched() // an update too many would come before the marker
	d.record("stop", w.Stop(), d.js.DeleteKeyValue(d.ctx, "B"), d.js.DeleteKeyValue(d.ctx, "B"))
}

func keepsObjects(d *recorder) {
	store, err := d.js.CreateObjectStore(d.ctx, jetstream.ObjectStoreConfig{Bucket: "O", Description: "d", MaxBytes: 1 << 20})
	d.record("bucket", err)
	info := func(what string, i *jetstream.ObjectInfo, err error) {
		if err != nil {
			d.record(what, err)
			return
		}
		d.record(what, i.Name, i.Size, i.Chunks, i.Digest, i.Deleted, i.Description, i.Headers)
	}
	large := bytes.Repeat([]byte("0123456789"), 30_000)
	watcher, err := store.Watch(d.ctx)
	d.record("watch", err)
	watched := func() { // before another change removes it
		select {
		case i := <-watcher.Updates():
			if d.record("watched", i == nil); i != nil {
				info("watched", i, nil)
			}
		case <-d.ctx.Done():
			d.record("watched nothing")
		}
	}
	watched()
	i, err := store.PutBytes(d.ctx, "large", large)
	info("put", i, err)
	watched()
	i, err = store.Put(d.ctx, jetstream.ObjectMeta{Name: "small", Description: "x", Headers: nats.Header{"A": {"b"}}, Opts: &jetstream.ObjectMetaOptions{ChunkSize: 3}}, strings.NewReader("small one"))
	info("put", i, err)
	watched()
	i, err = store.PutString(d.ctx, "small", "another")
	info("put again", i, err)
	watched()
	got, err := store.GetBytes(d.ctx, "large")
	d.record("get", bytes.Equal(got, large), err)
	text, err := store.GetString(d.ctx, "small")
	d.record("get", text, err)
	_, err = store.GetBytes(d.ctx, "none")
	d.record("get none", err)
	d.record("rename", store.UpdateMeta(d.ctx, "small", jetstream.ObjectMeta{Name: "renamed", Description: "y"}))
	watched()
	i, err = store.GetInfo(d.ctx, "renamed")
	info("renamed", i, err)
	i, err = store.AddLink(d.ctx, "link", i)
	info("link", i, err)
	watched()
	text, err = store.GetString(d.ctx, "link")
	d.record("by link", text, err)
	d.record("delete", store.Delete(d.ctx, "large"), store.Delete(d.ctx, "none"))
	watched()
	_, err = store.GetBytes(d.ctx, "large")
	d.record("deleted", err)
	i, err = store.GetInfo(d.ctx, "large", jetstream.GetObjectInfoShowDeleted())
	info("deleted", i, err)
	list, err := store.List(d.ctx)
	d.record("list", len(list), err)
	for _, i := range list {
		info("listed", i, nil)
	}
	status, err := store.Status(d.ctx)
	d.record("status", err, status.Size(), status.Sealed(), status.Bucket())
	i, err = store.PutString(d.ctx, "marker", "x")
	info("marker", i, err)
	watched() // an update too many would come before the marker
	_, err = store.PutBytes(d.ctx, "too large", make([]byte, 2<<20))
	d.record("too large", err)
	d.record("seal", watcher.Stop(), store.Seal(d.ctx))
	_, err = store.PutString(d.ctx, "b", "")
	d.record("sealed", err)
	for name := range d.js.ObjectStoreNames(d.ctx).Name() {
		d.record("store", name)
	}
	d.record("delete store", d.js.DeleteObjectStore(d.ctx, "O"), d.js.DeleteObjectStore(d.ctx, "O"))
}
