//go:build slow

package jetstream

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/protocol/subject"
	"vigil/internal/testenv"
)

// Streams with TTLs, transforms, schedules, counters and batches answer like those of nats-server, and
// store the same messages. Nothing becomes due during the test.
func TestFeaturesLikeStock(t *testing.T) {
	t.Parallel()
	p := &brokerPair{t: t, dirs: [2]string{t.TempDir(), t.TempDir()}}
	p.start()
	defer p.stop()
	p.createKept()
	for seed := range uint64(testenv.Pick(0, 40, 600)) {
		p.rand, p.log, p.differs = rand.New(rand.NewPCG(seed, 0)), nil, ""
		p.playFeatures()
		if p.differs != "" {
			t.Errorf("seed %d:\n%s\n%s", seed, strings.Join(p.log, "\n"), p.differs)
		}
	}
}

func (p *brokerPair) playFeatures() {
	for i := 0; i < 30 && p.differs == ""; i++ {
		switch n := p.rand.IntN(10); {
		case i < 3:
			p.api("STREAM.CREATE.S", p.featuresConfig())
		case n == 0:
			p.api("STREAM.UPDATE.S", p.featuresConfig())
		case n < 3:
			p.atomicBatch(fmt.Sprint("batch", i))
		case n == 3:
			p.fastBatch(fmt.Sprint("fast", i))
		default:
			p.message(streamtest.Pick(p.rand, "s.a", "s.b"), p.featureHeaders(), streamtest.Pick(p.rand, nil, nil, []byte("x")))
		}
	}
	p.api("STREAM.INFO.S", map[string]any{"subjects_filter": ">"})
	for seq := range 8 {
		p.api("STREAM.MSG.GET.S", map[string]any{"seq": 1 + seq})
	}
	p.api("STREAM.DELETE.S", nil)
}

func (p *brokerPair) featuresConfig() map[string]any {
	c := map[string]any{"name": "S", "subjects": []string{"s.>"}, "storage": "memory"}
	for field, n := range []int{2, 2, 2, 3, 3, 5, 12} {
		p.maybe(c, n, []string{"allow_atomic", "allow_batched", "allow_rollup_hdrs", "allow_msg_ttl", "allow_msg_schedules", "allow_msg_counter", "pedantic"}[field], true)
	}
	if c["allow_msg_counter"] == nil { // with markers, nats-server allows the TTLs that it otherwise refuses for counters
		p.maybe(c, 5, "subject_delete_marker_ttl", 1, int64(7200e9), int64(7200e9))
	}
	p.maybe(c, 5, "subject_transform", map[string]any{"src": "s.*", "dest": "s.{{partition(2,1)}}"}, map[string]any{"dest": "x.>"}, map[string]any{"src": "s.*", "dest": "*"})
	p.maybe(c, 8, "republish", map[string]any{"dest": "out.>"}, map[string]any{"src": ">", "dest": "s.>"})
	p.maybe(c, 10, "placement", map[string]any{}, map[string]any{"tags": []string{"ssd"}}, map[string]any{"preferred": "a"})
	p.maybe(c, 10, "persist_mode", "default", "async", "other")
	p.maybe(c, 8, "discard", "new")
	p.maybe(c, 4, "max_msgs", 4, -2)
	return c
}

func (p *brokerPair) featureHeaders() nats.Header {
	h := nats.Header{}
	maybe := func(n int, name string, values ...string) {
		if p.rand.IntN(n) == 0 {
			h.Set(name, streamtest.Pick(p.rand, values...))
		}
	}
	switch p.rand.IntN(9) {
	case 0:
		maybe(1, headerTTL, "1h", "3600", "Never", "500ms", "0", "x")
	case 1, 2:
		maybe(1, headerIncrement, "+1", "-5", "100000000000000000000", "x")
	case 3:
		maybe(1, headerSchedule, "@at 2200-01-01T00:00:00Z", "@every 100h", "@yearly", "0 0 0 29 feb ?", "0 0 0 30 2 *", "* * * * *", "@every 1ms")
		maybe(1, headerScheduleTarget, "s.c", "s.c", "s.a", "t", "s.*")
		maybe(6, headerScheduleSource, "s.d", "s.c")
		maybe(6, headerScheduleTTL, "5m", "x")
		maybe(6, headerScheduleRollup, "sub", "all")
		maybe(6, "Nats-Schedule-Time-Zone", "UTC", "Nowhere")
	case 4:
		maybe(2, headerScheduleNext, "purge", "purge", "x")
		maybe(2, headerScheduler, "s.a", "s.b")
	case 5:
		maybe(1, headerRollup, "sub", "ALL", "x")
	case 6:
		maybe(1, streamtest.Pick(p.rand, expectedLastSeq, expectedSubjectSeq, headerMsgID, headerMsgID, headerStreamSource, "nats-ttl"), "0", "1", "2")
	}
	return h
}

func (p *brokerPair) atomicBatch(id string) {
	for number, last := 1, 1+p.rand.IntN(3); number <= last; number++ {
		h := streamtest.Pick(p.rand, p.featureHeaders(), nats.Header{headerIncrement: {"2"}}, nats.Header{}, nats.Header{})
		h.Set(headerBatchID, id)
		h.Set("Nats-Batch-Sequence", fmt.Sprint(number+p.rand.IntN(20)/19))
		if number == last {
			h.Set(headerBatchCommit, streamtest.Pick(p.rand, "1", "1", "1", "eob", "x"))
		}
		p.message(streamtest.Pick(p.rand, "s.a", "s.b"), h, nil)
	}
}

// fastBatch sends a batch with gaps and refused messages, and compares all answers.
func (p *brokerPair) fastBatch(id string) {
	var batch []*nats.Msg
	prefix := fmt.Sprintf("fast.%s.%d.%s.", id, 1+p.rand.IntN(3), streamtest.Pick(p.rand, "ok", "fail"))
	for number, last := 1, 1+p.rand.IntN(6); number <= last; number += 1 + p.rand.IntN(8)/7 {
		operation := min(number-1, fastAppend)
		if number >= last-1 {
			operation, last = streamtest.Pick(p.rand, fastCommit, fastEnd), number
		}
		batch = append(batch, &nats.Msg{Subject: "s.a", Reply: fmt.Sprintf("%s%d.%d.$FI", prefix, number, operation),
			Header: streamtest.Pick(p.rand, nil, nil, nil, nats.Header{headerMsgID: {"1"}}, nats.Header{expectedStream: {"T"}})})
		if p.rand.IntN(6) == 0 {
			batch = append(batch, &nats.Msg{Subject: "s.a", Reply: fmt.Sprintf("%s%d.%d.$FI", prefix, number, fastPing)})
		}
	}
	batch = append(batch, &nats.Msg{Subject: "s.a", Reply: "fast.end", Header: nats.Header{expectedStream: {"T"}}})
	var text strings.Builder
	for _, m := range batch {
		fmt.Fprintln(&text, m.Reply, m.Header)
	}
	p.compare(text.String(), func(s side) any {
		sub, err := s.conn.SubscribeSync("fast.>")
		if err != nil {
			return err.Error()
		}
		defer func() { _ = sub.Unsubscribe() }()
		for _, m := range batch {
			_ = s.conn.PublishMsg(m) // after an error, NextMsg fails
		}
		var answers []any
		for {
			m, err := sub.NextMsg(testenv.Patience)
			if err != nil || m.Subject == "fast.end" {
				return answers
			}
			answers = append(answers, p.object(m.Data))
		}
	})
}

// Transforms give the same subjects as those of nats-server.
func TestTransformsLikeStock(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		name := streamtest.Pick(r, "left", "Right", "splitFromLeft", "splitfromright", "sliceFromLeft", "SliceFromRight")
		to := streamtest.Pick(r, fmt.Sprintf("{{%s(%d, %d)}}", name, 1+r.IntN(2), r.IntN(8)), "{{partition(7)}}", "{{ partition(100,2,1) }}", "{{split(1,-)}}") + ".$2.>"
		ours, err := subject.NewTransform("*.*.>", to)
		stock, errStock := server.NewSubjectTransform("*.*.>", to)
		if err != nil || errStock != nil {
			t.Fatalf("%s: %v, %v", to, err, errStock)
		}
		from := fmt.Sprintf("%d-%d.%x.c.d", r.IntN(100), r.IntN(100), r.IntN(1<<20))
		got, ok := ours.Append(nil, []byte(from))
		if want := stock.TransformSubject(from); !ok || string(got) != want {
			t.Errorf("%s makes %s from %s, want %s", to, got, from, want)
		}
	}
}
