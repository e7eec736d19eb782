package jetstream

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"vigil/broker/internal/store"
)

// A purge removes many streams in steps. A client cannot create a stream in between.
func TestAccountPurgeInSteps(t *testing.T) {
	const streams = 2 * store.Millisecond / removeWork
	r := newTestEngine(t)
	e := r.engine
	for i := range streams {
		r.put(fmt.Sprint("A", i), fmt.Sprintf(`"subjects":["a%d"]`, i))
	}
	s := &session{service: &streamService{log: slog.New(slog.DiscardHandler)}, shared: *e.sharedState}
	if s.purgeAccount("A"); len(e.streams) < streams/2 {
		t.Fatalf("one step has left %d of %d streams", len(e.streams), streams)
	}
	e.handleOp(opOf("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"storage":"memory"}`))
	if answers := sentTo("api", r.run()); len(e.streams)+len(e.memory.Streams()) > 0 || !strings.Contains(answers[0], "10008") {
		t.Errorf("%d streams are left; the answer is %q", len(e.streams), answers)
	}
	r.api("STREAM.CREATE.S", `{"name":"S","storage":"memory"}`)
}
