//go:build slow

package access

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"

	"vigil/internal/testenv"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", testenv.Pick[uint64](0, 24, 600), "the number of seeds")
)

func TestMain(m *testing.M) {
	testenv.SideBySide(8) // some seeds wait for an expiry
	os.Exit(testenv.Run(m, testenv.ObjectStoreLeak...))
}

func TestSameAccessAsNATSServer(t *testing.T) {
	for i := range *seeds {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			compare(t, newPlan(seed))
		})
	}
}

func compare(t *testing.T, p plan) {
	encoder := json.NewEncoder(t.Output())
	encoder.SetEscapeHTML(false)
	testenv.Must(t, encoder.Encode(p))
	s := newSetup(t, p)
	var got, want outcomes
	var both sync.WaitGroup // the servers run at the same time, because their JWTs expire together
	both.Go(func() { t.Run("broker", func(t *testing.T) { got = observe(t, s, vigilBroker) }) })
	both.Go(func() { t.Run("nats-server", func(t *testing.T) { want = observe(t, s, natsServer) }) })
	both.Wait()
	if got == nil || want == nil {
		return
	}
	all := maps.Clone(got)
	maps.Copy(all, want)
	for _, action := range slices.Sorted(maps.Keys(all)) {
		if got[action] != want[action] {
			t.Errorf("%s: broker %q, nats-server %q", action, got[action], want[action])
		}
	}
}
