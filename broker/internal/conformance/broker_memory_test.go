package conformance

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"

	"vigil/broker"
	"vigil/broker/internal/mem"
	"vigil/broker/jetstream"
)

// With streams, the default budgets add up to about all memory of the machine or container.
func TestGoMemoryLimitFitsTheMachine(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the broker knows the machine's memory only on Linux")
	}
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	b := start(t, broker.Config{Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: t.TempDir()})}})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	b.ManageMemory(ctx)
	if limit, machine := debug.SetMemoryLimit(-1), mem.OfMachine(); limit > machine/10*9 {
		t.Errorf("Go may use %d of the machine's %d bytes, want at most nine tenths", limit, machine)
	}
}
