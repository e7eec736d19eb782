package engine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/broker/jetstream/internal/tasks"
)

// A purge removes many streams in steps. A request to create a stream again waits for its removal.
func TestAccountPurgeInSteps(t *testing.T) {
	const streams = 2 * tasks.MaxTimerWork / removeWork
	r := newTestEngine(t)
	e := r.engine
	for i := range streams {
		r.put(fmt.Sprint("A", i), fmt.Sprintf(`"subjects":["a%d"]`, i))
	}
	e.Purge("A", time.Now())
	e.Handle(opOf("STREAM.CREATE.S", `{"name":"S","subjects":["new"],"storage":"memory"}`))
	e.clock.Now++
	e.runTimers()
	if len(e.streams) < streams/2 || len(e.streams) > streams {
		t.Fatalf("one round has left %d of %d streams", len(e.streams), streams)
	}
	if answers := sentTo("api", r.run()); len(e.streams) != 1 || len(e.Memory.Streams()) != 1 || !strings.Contains(answers[0], `"did_create":true`) {
		t.Errorf("%d streams are left, want only the new one; the answer is %q", len(e.streams), answers)
	}
}
