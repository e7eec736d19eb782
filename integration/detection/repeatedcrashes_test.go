//go:build slow

package detection_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A host vanishes many times in a row: 20 times with VIGIL_TEST=long, and fewer otherwise. Clients of all kinds detect
// every crash and reconnect. TestMain checks that they leave nothing behind.
func TestPromiseInTwentyRuns(t *testing.T) {
	t.Parallel()
	f := new(figures)
	t.Cleanup(func() { t.Logf("silence before the loss was reported:\n%s", f) })
	runRounds(t, testenv.Pick(0, 2, 20), f)
}

// runRounds makes this many crashes of each broker, in each possible mode.
func runRounds(t *testing.T, rounds int, f *figures) {
	modes := []fault.Mode{fault.PacketsDropped}
	if testenv.Long() || fault.IsolationError() != nil && os.Getenv(rig.RequireEnv) == "" {
		modes = append(modes, fault.Proxied)
	}
	for _, mode := range modes {
		for _, broker := range lab.Brokers() {
			t.Run(string(mode)+"/"+broker, func(t *testing.T) {
				t.Parallel()
				crashAgainAndAgain(t, mode, broker, rounds, f)
			})
		}
	}
}

// crashAgainAndAgain makes each crash while clients of all kinds are connected.
func crashAgainAndAgain(t *testing.T, mode fault.Mode, broker string, rounds int, f *figures) {
	h := rig.NewHost(t, mode, broker)
	// The heartbeat has its defaults. Only the waits between attempts are shorter, to make the test faster.
	const wait = 50 * time.Millisecond
	sub := subscriber.Config{RetryBase: wait, RetryCap: wait}
	pub := publisher.Config{RetryBase: wait, RetryCap: wait}
	idle, receiving := rig.Listen(t, h, sub), rig.Listen(t, h, sub)
	idle.Collect(t, "nothing", "")
	got := receiving.Collect(t, "numbers", "")
	gentle := rig.StartFeed(t, h, pub, "numbers", 1, 0)
	full := rig.StartFlood(t, h, pub)
	kinds := []struct {
		name  string
		diary *rig.EventLog
	}{
		{"idle", &idle.Events}, {"receiving", &receiving.Events},
		{"publishing", &gentle.Events}, {"at full speed", &full.Events},
	}
	places := make([]int, len(kinds))
	for range rounds {
		got.Await(t, gentle.Next()+50)
		full.AwaitMore(t, 16<<20)
		for k := range kinds {
			places[k] = kinds[k].diary.Len()
		}
		h.Vanish(t)
		for k, kind := range kinds {
			lost := kind.diary.Await(t, places[k], subscriber.EventLost)
			f.add(broker, mode, kind.name, rig.CheckStale(t, kind.name, lost))
			switch {
			case mode != fault.PacketsDropped:
			case kind.diary == &full.Events:
				rig.CheckCause(t, kind.name, lost, rig.CausesOfFullSocket...)
			default:
				rig.CheckCause(t, kind.name, lost, subscriber.CauseHostGone)
			}
		}
		h.ComeBack(t)
		for k, kind := range kinds {
			kind.diary.AwaitDeaf(t, places[k])
		}
	}
	got.Await(t, gentle.Next()+50)
	for _, kind := range kinds {
		if n := kind.diary.Gaps(); n != rounds {
			t.Errorf("%s: %d crashes, %d recoveries:\n%s", kind.name, rounds, n, kind.diary)
		}
	}
}

// figures has the measured silences.
type figures struct {
	mu   sync.Mutex
	rows []*row // guarded by mu
}

type row struct {
	mode     fault.Mode
	broker   string
	kind     string
	silences []time.Duration
}

func (f *figures) add(broker string, mode fault.Mode, kind string, silence time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.rows {
		if r.broker == broker && r.mode == mode && r.kind == kind {
			r.silences = append(r.silences, silence)
			return
		}
	}
	f.rows = append(f.rows, &row{mode, broker, kind, []time.Duration{silence}})
}

// String returns the silences as a table.
func (f *figures) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	slices.SortStableFunc(f.rows, func(a, b *row) int {
		return cmp.Or(cmp.Compare(a.mode, b.mode), cmp.Compare(b.broker, a.broker))
	})
	var b strings.Builder
	fmt.Fprintf(&b, "%-16s %-12s %-14s %8s %8s %8s %8s\n", "mode", "broker", "client", "crashes", "min", "median", "max")
	for _, r := range f.rows {
		slices.Sort(r.silences)
		n := len(r.silences)
		fmt.Fprintf(&b, "%-16s %-12s %-14s %8d %8.4f %8.4f %8.4f\n", r.mode, r.broker, r.kind, n,
			r.silences[0].Seconds(), r.silences[n/2].Seconds(), r.silences[n-1].Seconds())
	}
	return b.String()
}
