//go:build slow

package loadtest

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// Thousands of connections that never complete their first operation use little memory,
// are closed in time, and do not delay other clients.
func TestCrowdBeforeTheHandshake(t *testing.T) {
	n, visitors := 3000, 50
	if testenv.Long() {
		n, visitors = crowd, 400
	} else {
		t.Parallel() // no times are checked
	}
	const timeout = 5 * time.Second // the default
	b := startChild(t, childConfig{HandshakeTimeout: timeout})
	rawFlush(t, b.dial(t, quietConnect), "") // the first client starts the poller
	idle, descriptors := b.memory(t, "VmRSS"), b.descriptors(t)
	begun := time.Now()
	startSelf(t, attackVariable, attack{b.addr, n, time.Hour, "hello"})
	opened := time.Since(begun)
	var waits []time.Duration
	tick := time.NewTicker(timeout / time.Duration(visitors))
	defer tick.Stop()
	for len(waits) == 0 || time.Since(begun) < opened+timeout {
		<-tick.C
		start := time.Now()
		conn := b.dial(t, "")
		rawFlush(t, conn, quietConnect)
		waits = append(waits, time.Since(start))
		conn.Close()
	}
	testenv.Eventually(t, "all are closed", func() bool { return b.descriptors(t) <= descriptors })
	if took := time.Since(begun); testenv.Long() && took > opened+timeout+time.Second {
		t.Errorf("all are gone after %v, want %v", took, opened+timeout)
	}
	peak := b.memory(t, "VmHWM")
	slices.Sort(waits)
	p99 := waits[len(waits)*99/100]
	t.Logf("%d connections in %v; %d bytes each; of %d clients meanwhile the 99th percentile connects in %v",
		n, opened, (peak-idle)/n, len(waits), p99)
	if testenv.Race {
		return // the race detector needs a multiple of that
	}
	if cost := (peak - idle) / n; cost > idleCost {
		t.Errorf("each costs %d bytes, want at most %d", cost, idleCost)
	}
	if !testenv.Long() {
		return // other tests run at the same time
	}
	if p99 > 50*time.Millisecond {
		t.Errorf("clients connect in %v meanwhile, want 50 ms at most", p99)
	}
}
