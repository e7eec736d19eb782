package subscriber_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// archive is a program with Durable. It retries each batch that has a bad message.
type archive struct {
	*cutReader

	mu    sync.Mutex
	bad   []uint64
	saved []uint64
}

func startArchive(t *testing.T, p *slowPath, batchLimit int, bad ...uint64) *archive {
	a := &archive{cutReader: newCutReader(t, p.url, p.dial), bad: bad}
	s := mustSubscribe(t, a.Subscriber, "a", asDurable)
	time.Sleep(3 * time.Second) // a new reader fetches one message at a time
	go func() {
		for batch, err := range s.Batches(t.Context(), batchLimit) {
			if err == nil {
				a.save(batch)
			}
		}
	}()
	time.Sleep(5 * time.Second)
	return a
}

func (a *archive) save(batch []*subscriber.Msg) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if slices.ContainsFunc(batch, func(m *subscriber.Msg) bool { return slices.Contains(a.bad, m.Sequence) }) {
		_ = batch[0].Retry(time.Second)
		return
	}
	a.saved = append(a.saved, sequencesOf(batch)...)
}

func (a *archive) repair() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bad = nil
}

func (a *archive) expect(t *testing.T, dropped int64, stalls int, saved ...uint64) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	var reported int64
	for _, e := range a.events.All(subscriber.EventCaughtUp) {
		reported += e.Dropped.Messages
	}
	if !slices.Equal(a.saved, saved) || reported != dropped || len(a.events.All(subscriber.EventStalled)) != stalls {
		t.Fatalf("saved %v; want %v, %d dropped and %d EventStalled\n%v", a.saved, saved, dropped, stalls, &a.events)
	}
}

func forSingleAndBatch(t *testing.T, test func(t *testing.T, p *slowPath, batchLimit int)) {
	for name, limit := range map[string]int{"single": 1, "batch": 10} {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) { test(t, p, limit) })
		})
	}
}

func TestDeletionEndsTheRetries(t *testing.T) {
	forSingleAndBatch(t, func(t *testing.T, p *slowPath, batchLimit int) {
		p.fill(t, "a", 4, 1)
		a := startArchive(t, p, batchLimit, 3)
		p.api(t, "STREAM.MSG.DELETE.S", map[string]uint64{"seq": 3})
		time.Sleep(25 * time.Second)
		a.expect(t, 1, 0, 1, 2, 4)
		a.expectHang(t, false)
	})
}

func TestPurgeEndsTheRetriesOfPrefetchedMessages(t *testing.T) {
	forSingleAndBatch(t, func(t *testing.T, p *slowPath, batchLimit int) {
		p.fill(t, "a", 5, 1)
		a := startArchive(t, p, batchLimit, 1, 2, 3, 4, 5)
		p.api(t, "STREAM.PURGE.S", nil)
		p.fill(t, "a", 1, 1)
		time.Sleep(30 * time.Second)
		a.expect(t, 5, 0, 6)
	})
}

func TestEvictedMessageIsRetriedAndReportedOnce(t *testing.T) {
	forSingleAndBatch(t, func(t *testing.T, p *slowPath, batchLimit int) {
		setMaxMsgs := func(n int) {
			p.api(t, "STREAM.UPDATE.S", map[string]any{"name": "S", "storage": "memory", "subjects": []string{"a", "b"}, "max_msgs": n})
		}
		setMaxMsgs(3)
		p.fill(t, "a", 3, 1)
		a := startArchive(t, p, batchLimit, 1)
		time.Sleep(time.Minute)
		a.expect(t, 0, 0)
		p.fill(t, "b", 3, 1)
		time.Sleep(time.Minute)
		a.expect(t, 0, 1)
		if err := a.events.All(subscriber.EventStalled)[0].Err; !strings.Contains(err.Error(), "retries message 1 of stream S") {
			t.Errorf("the reason is %q", err)
		}
		setMaxMsgs(-1) // no limit explains the removal any more
		time.Sleep(time.Minute)
		a.repair()
		time.Sleep(5 * time.Second)
		a.expect(t, 0, 1, 1, 2, 3)
	})
}

func TestRetriesOutliveTheConsumer(t *testing.T) {
	forSingleAndBatch(t, func(t *testing.T, p *slowPath, batchLimit int) {
		p.fill(t, "a", 3, 1)
		a := startArchive(t, p, batchLimit, 1)
		p.api(t, "CONSUMER.DELETE.S.d", nil)
		time.Sleep(time.Minute)
		a.repair()
		time.Sleep(5 * time.Second)
		a.expect(t, 0, 0, 1, 2, 3)
	})
}

func TestCorrectedMessageMayUseTheDroppedID(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		store := func(data string) {
			m := &publisher.Msg{Subject: "a", Header: subscriber.Header{"Nats-Msg-Id": {"order 7"}}, Data: []byte(data)}
			testenv.MustGet[publisher.Stored](t)(p.pub.StoreMsg(t.Context(), m))
		}
		store("bad")
		saved := make(chan struct{}, 1)
		p.program(t, func(m *subscriber.Msg) {
			if string(m.Data) == "bad" {
				_ = m.Retry(time.Second)
				return
			}
			saved <- struct{}{}
		}, asDurable, subscriber.DropRepeats(10, time.Hour))
		time.Sleep(time.Second)
		p.api(t, "STREAM.MSG.DELETE.S", map[string]uint64{"seq": 1})
		time.Sleep(3 * time.Minute) // the stream's own window for IDs ends
		store("good")
		time.Sleep(time.Second)
		if len(saved) == 0 {
			t.Error("the corrected message was not handled")
		}
	})
}
