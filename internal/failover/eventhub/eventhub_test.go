package eventhub

import (
	"errors"
	"slices"
	"testing"

	"vigil/connection"
)

func TestHub(t *testing.T) {
	var h Hub
	q := h.Add()
	for i := range maxQueuedEvents + 10 {
		h.Emit(connection.Event{Kind: connection.EventRetrying, Attempt: i})
	}
	h.Emit(connection.Event{Kind: connection.EventClosed})
	h.Emit(connection.Event{Kind: connection.EventConnected, Err: errors.New("after the end")})
	var got []connection.Event
	h.Each(t.Context(), q, func(e connection.Event) bool { got = append(got, e); return true })
	if len(got) != maxQueuedEvents || got[0].Missed != 11 || got[0].Attempt != 11 || got[len(got)-1].Kind != connection.EventClosed {
		t.Errorf("%d events, first %+v, last %v", len(got), got[0], got[len(got)-1])
	}
	h.Each(t.Context(), h.Add(), func(e connection.Event) bool {
		t.Errorf("event %v after the end", e)
		return true
	})
}

// The messages in Event.AtRisk are limited for all queued events together. The newest events keep theirs.
func TestHubLimitsAtRisk(t *testing.T) {
	h := Hub{Keep: 1000}
	q := h.Add()
	for _, bytes := range []int64{100, 600, 400, 500} {
		h.Emit(connection.Event{Kind: connection.EventLost, Loss: new(connection.Loss), Unconfirmed: connection.Tally{Messages: 1, Bytes: bytes}, AtRisk: []connection.Message{{Subject: "s"}}})
		h.Emit(connection.Event{Kind: connection.EventResumed, Unconfirmed: connection.Tally{Messages: 1, Bytes: bytes}})
	}
	var kept []int64
	for range 8 {
		e, ok, _ := h.Take(q)
		if !ok {
			t.Fatal("an event is gone")
		}
		if len(e.AtRisk) > 0 {
			kept = append(kept, e.Unconfirmed.Bytes)
		}
	}
	if !slices.Equal(kept, []int64{400, 500}) {
		t.Errorf("events with %d bytes have their messages, want those with 400 and 500", kept)
	}
	h.Emit(connection.Event{Kind: connection.EventLost, Loss: new(connection.Loss), Unconfirmed: connection.Tally{Messages: 9, Bytes: 5000}, AtRisk: []connection.Message{{Subject: "s"}}})
	if e, _, _ := h.Take(q); len(e.AtRisk) == 0 {
		t.Error("the newest event has lost its messages")
	}
}
