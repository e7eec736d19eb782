package jetstream

import (
	"fmt"
	"log/slog"
	"testing"
)

// A purge removes many streams in steps. It keeps a stream that a client creates in between.
func TestAccountPurgeInSteps(t *testing.T) {
	const streams = 2 * searchStep / removeSteps
	r := newTestEngine(t)
	e := r.engine
	for i := range streams {
		r.put(fmt.Sprint("A", i), fmt.Sprintf(`"subjects":["a%d"]`, i))
	}
	s := &session{service: &streamService{log: slog.New(slog.DiscardHandler)}, shared: *e.sharedState}
	if s.purgeAccount("A"); len(e.streams) < streams/2 {
		t.Fatalf("one step has left %d of %d streams", len(e.streams), streams)
	}
	e.handleOp(opOf("STREAM.DELETE.S", ""))
	e.handleOp(opOf("STREAM.CREATE.S", `{"name":"S","storage":"memory"}`))
	if r.run(); len(e.streams) != 1 || e.streams["S"] == nil || len(e.memory.Streams()) != 1 {
		t.Errorf("%d streams are left, want only S", len(e.streams))
	}
}
