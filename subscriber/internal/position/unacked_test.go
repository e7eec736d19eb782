package position

import (
	"fmt"
	"slices"
	"testing"

	"vigil/internal/protocol/jsapi"
)

func TestUnackedMsgs(t *testing.T) {
	var h unackedMsgs
	delivery := func(n uint64) *jsapi.Delivery { return &jsapi.Delivery{StreamSeq: n, Stored: int64(10 * n)} }
	take := func(want bool, numbers ...uint64) {
		t.Helper()
		for _, n := range numbers {
			if got := h.add(delivery(n), fmt.Sprint(n)); got != want {
				t.Errorf("%d is new: %v", n, got)
			}
		}
		h.early = 0
	}
	handle := func(want bool, numbers ...uint64) {
		t.Helper()
		for _, n := range numbers {
			if got := h.startAt(0, IDOf(delivery(n))) > 0; got != want {
				t.Errorf("%d is to be handled: %v", n, got)
			}
			if want && h.finish() != fmt.Sprint(n) {
				t.Errorf("another one than %d was handled", n)
			}
		}
	}
	take(true, 1, 2, 3, 4, 5)
	handle(true, 1, 2)
	take(false, 2, 3) // 2 is to be acknowledged again, 3 is still open
	if !slices.Equal(h.toAck, []string{"2"}) {
		t.Errorf("to be said again: %v", h.toAck)
	}

	// The connection is lost, and what was given back comes again, out of order.
	h.nak(delivery(6), "6")
	h.release(1)
	if got := h.takeNaks(); !slices.Equal(got, []string{"4", "5", "6"}) {
		t.Errorf("given back: %v", got)
	}
	handle(true, 3)
	handle(false, 4)
	take(true, 5, 6, 4)
	handle(true, 4, 5)
	handle(false, 4, 5) // they are in the queue twice
	handle(true, 6)
	if got := openAckSubjects(h.handled, &jsapi.Consumer{Delivered: jsapi.Position{Stream: 6}}); len(got) != 6 {
		t.Errorf("perhaps not known: %v", got)
	}

	// Another stream begins with the same numbers.
	h.clearAckSubjects()
	if !h.add(&jsapi.Delivery{StreamSeq: 1, Stored: 1000}, "1") {
		t.Error("a message of another stream was treated as one of this")
	}

	h.release(0)

	// Old messages are still known after very many new ones.
	for n := uint64(100); n < 100+8*jsapi.MaxPrefetch; n++ {
		take(true, n)
		handle(true, n)
	}
	take(false, 100, 100+7*jsapi.MaxPrefetch)
}

func TestUnackedMsgsReuseTheirMemory(t *testing.T) {
	for _, prefetched := range []int{1, 100, jsapi.MaxPrefetch} {
		var u unackedMsgs
		var d jsapi.Delivery
		handleMany := func() {
			for range 10 * jsapi.MaxPrefetch {
				d.StreamSeq++
				u.add(&d, "ack")
				if len(u.unhandled) == prefetched {
					u.early = 0
					u.startAt(0, u.unhandled[0].ID)
					u.finish()
				}
			}
		}
		// AllocsPerRun counts the whole process. With few runs, the end of an earlier test's server raises the average.
		if n := testing.AllocsPerRun(50, handleMany); n > 0 {
			t.Errorf("%d prefetched: %v allocations", prefetched, n)
		}
	}
}
