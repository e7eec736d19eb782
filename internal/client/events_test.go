package client

import (
	"context"
	"runtime"
	"testing"
	"weak"

	"vigil/connection"
	"vigil/internal/failover/eventhub"
	"vigil/internal/testenv"
)

func TestIteratorWithoutALoopIsFreed(t *testing.T) {
	hub := new(eventhub.Hub)
	ctx, cancel := context.WithCancel(t.Context())
	kept := iterateEvents(ctx, hub)
	hub.Emit(connection.Event{Kind: connection.EventConnected})
	cancel()

	dropped := iterateEvents(ctx, hub)
	runtime.GC()
	n := 0
	for range kept {
		n++
	}
	if n != 1 {
		t.Errorf("a loop that begins late has got %d events, want 1", n)
	}

	loss := new(connection.Loss)
	queued := weak.Make(loss)
	hub.Emit(connection.Event{Kind: connection.EventResumed, Loss: loss})
	runtime.KeepAlive(dropped)
	testenv.Eventually(t, "the collection of the queued event", func() bool {
		runtime.GC()
		return queued.Value() == nil
	})
	runtime.KeepAlive(hub)
}
