package client

import (
	"bytes"
	"context"
	"runtime"
	"sync"
)

// awaitEvents waits until OnEvent has returned from the last event, or ctx is done. It returns at once where waiting
// would be a deadlock: if OnEvent itself called Close, or if the OnEvent functions of two clients close each other's
// client.
func (cl *Client) awaitEvents(ctx context.Context) {
	cl.mu.Lock()
	eventLoop := cl.eventLoop
	cl.mu.Unlock()
	caller := goroutine()
	if !lastEvents.begin(caller, eventLoop) {
		return
	}
	defer lastEvents.end(caller)
	select {
	case <-cl.eventsEnded:
	case <-ctx.Done():
	}
}

// lastEvents has the goroutines that wait in awaitEvents.
var lastEvents = waitGraph{waitsFor: make(map[string]string)}

// waitGraph records which goroutine waits for which other one.
type waitGraph struct {
	mu       sync.Mutex
	waitsFor map[string]string // guarded by mu
}

// begin records that a goroutine waits for another one. It returns false if that would be a deadlock, because target
// already waits for waiter, directly or through other goroutines.
func (w *waitGraph) begin(waiter, target string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for next := target; next != ""; next = w.waitsFor[next] {
		if next == waiter {
			return false
		}
	}
	w.waitsFor[waiter] = target
	return true
}

func (w *waitGraph) end(waiter string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.waitsFor, waiter)
}

// goroutine returns the number of the calling goroutine. Go shows it only in stack traces: "goroutine 7 [running]:".
func goroutine() string {
	trace := make([]byte, 64)
	trace = trace[:runtime.Stack(trace, false)]
	return string(bytes.Fields(trace)[1])
}
