package jetstream

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/internal/testsupport/testenv"
)

// heldRig has the origin O on a disk whose commits can fail, and the target M in memory.
type heldRig struct {
	*failingEngine
	retention, target string
}

func forEachHeldRig(t *testing.T, test func(r *heldRig)) {
	for kind, target := range map[string]string{"mirror": `"mirror":{"name":"O"}`, "source": `"sources":[{"name":"O"}]`} {
		for _, retention := range []string{"limits", "interest", "workqueue"} {
			t.Run(kind+" of "+retention, func(t *testing.T) { test(&heldRig{newFailingEngine(t), retention, target}) })
		}
	}
}

func (r *heldRig) createOrigin(more string) {
	r.api("STREAM.CREATE.O", `{"name":"O","subjects":["o"],"retention":"`+r.retention+`"`+more+`}`)
}

func (r *heldRig) createBoth(moreForOrigin string) {
	r.createOrigin(moreForOrigin)
	r.put("M", r.target)
	r.commitAll()
}

func (r *heldRig) publish(payloads ...string) {
	for _, p := range payloads {
		r.send(r.engine.streams["O"].sids["o"], "o", "", p)
	}
}

// commitAll does not advance the time, so a reader that relies on polling fails the tests.
func (r *heldRig) commitAll() {
	for r.run(); r.engine.disk.Staged(); r.run() {
		r.commit()
	}
}

func (r *heldRig) fail() {
	r.failCommit(r.engine.disk.Take(), nil)
	r.commitAll()
}

func (r *heldRig) reader() *localReader {
	return r.engine.streams["M"].sources.copiers[0].reader.(*localReader)
}

func (r *heldRig) expectCounts(copied, lag uint64) {
	r.t.Helper()
	if got := r.engine.streams["M"].stored.State().Messages; got != copied || r.reader().lag() != lag {
		r.t.Fatalf("%d messages are copied and the lag is %d, want %d and %d", got, r.reader().lag(), copied, lag)
	}
}

func TestCopyInMemoryAfterFailedPublish(t *testing.T) {
	forEachHeldRig(t, func(r *heldRig) {
		r.createBoth("")
		r.publish("refused")
		r.expectCounts(0, 1)
		r.fail()
		r.publish("acked")
		r.commitAll()
		r.expectCopy("M", "1:acked", 0)
		r.expectCounts(1, 0)
		if r.retention != "limits" {
			r.expectCopy("O", "", 0)
		}
	})
}

func TestCopyInMemoryAfterFailedRemoval(t *testing.T) {
	for _, target := range []string{`"mirror":{"name":"D"}`, `"sources":[{"name":"D"}]`} {
		for name, remove := range removals {
			t.Run(name, func(t *testing.T) {
				r := &heldRig{failingEngine: newFailingEngine(t)}
				remove(r.failingEngine)
				r.put("M", target)
				r.fail()
				r.expectCopy("M", "1: 2: 3: 4:", 0)
			})
		}
	}
}

func TestMirrorInMemoryPassesCommittedPurge(t *testing.T) {
	r := &heldRig{failingEngine: newFailingEngine(t)}
	r.api("STREAM.PURGE.D", "")
	r.put("M", `"mirror":{"name":"D"}`)
	if r.reader().timer.At != math.MaxInt64 {
		t.Error("the reader polls for the commit")
	}
	r.commitAll()
	if last := r.engine.streams["M"].stored.State().Last; last != 4 {
		t.Errorf("the last sequence is %d, want 4", last)
	}
}

// The origin always has uncommitted changes, and removes each message before its commit ends.
func TestCopyInMemoryOfBusyOrigin(t *testing.T) {
	forEachHeldRig(t, func(r *heldRig) {
		r.createBoth(`,"max_msgs":2,"consumer_limits":{"max_ack_pending":1}`)
		r.publish("a", "b", "c")
		for i := range uint64(5) {
			batch := r.engine.disk.Take()
			r.publish("a", "b", "c")
			testenv.Must(r.t, batch.Commit())
			r.run()
			r.expectCounts(3*(i+1), 3)
		}
	})
}

func TestCommittedReadsOutlastFailure(t *testing.T) {
	forEachHeldRig(t, func(r *heldRig) {
		r.createBoth(`,"max_msgs":1`)
		r.publish("a", "b")
		batch := r.engine.disk.Take()
		r.publish("refused")
		testenv.Must(r.t, batch.Commit())
		r.fail()
		r.publish("c")
		r.commitAll()
		r.expectCopy("M", "1:a 2:b 3:c", 0)
	})
}

func TestOriginKeepsRefusedCopy(t *testing.T) {
	forEachHeldRig(t, func(r *heldRig) {
		r.createBoth("")
		r.put("M", r.target+`,"max_msgs":1,"discard":"new"`)
		r.publish("a", "b")
		r.commitAll()
		r.expectCounts(1, 1)
		if !r.engine.streams["O"].stored.Has(2) {
			r.t.Error("the origin has removed a message that is not copied")
		}
		r.put("M", r.target)
		r.advance(localRetryDelay)
		r.expectCopy("M", "1:a 2:b", 0)
	})
}

func TestCopyInMemoryOfReplacedOrigin(t *testing.T) {
	for _, fails := range []bool{false, true} {
		t.Run(fmt.Sprint("fails=", fails), func(t *testing.T) {
			r := &heldRig{newFailingEngine(t), "limits", `"sources":[{"name":"O"}]`}
			r.createBoth("")
			r.advance(time.Second) // the next origin needs another identity
			r.publish("a")
			if fails {
				r.commitAll()
			}
			r.api("STREAM.DELETE.O", "")
			r.createOrigin("")
			if fails {
				r.fail()
			}
			r.publish("b")
			r.commitAll()
			r.expectCopy("M", "1:a 2:b", 0)
		})
	}
}

func TestHeldReadsAreLimited(t *testing.T) {
	testenv.NeedAll(t)
	const size = 512 << 10
	const limit = maxHeldBytes / size
	forEachHeldRig(t, func(r *heldRig) {
		r.createBoth("")
		for range limit + 2 {
			r.publish(strings.Repeat("x", size))
		}
		if n := r.reader().held.messages; n != limit {
			r.t.Errorf("%d messages are held, want %d", n, limit)
		}
		r.commitAll()
		r.expectCounts(limit+2, 0)
	})
}

func TestHeldReadsReuseTheirBuffers(t *testing.T) {
	var h heldReads
	m := store.Message{Seq: 1, Time: 2, Subject: []byte("subject"), Header: []byte("header"), Payload: []byte("payload")}
	h.addMessage(&m, store.CommitPoint{})
	allocations := testing.AllocsPerRun(10, func() {
		for range 1000 {
			h.addMessage(&m, store.CommitPoint{})
			h.removeFirst()
		}
	})
	if got, _ := h.first(); allocations > 0 || fmt.Sprint(got) != fmt.Sprint(m) {
		t.Errorf("got %v after %v allocations, want %v and none", got, allocations, m)
	}
}
