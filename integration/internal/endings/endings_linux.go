package endings

import (
	"fmt"
	"sync"
	"testing"

	"vigil/internal/testenv"
)

var drivers = map[string]func(*run) client{"clients": connectClients, "guard": connectGuard, "proxy": connectProxy}

// Play runs a server and exits, if Run has started this process. Call it first in TestMain.
func Play() { testenv.Play(map[string]func([]string) error{serveCommand: serve}) }

// Run tests the program of each seed in a subtest. The process must be isolated by fault.RunIsolated.
func Run(t *testing.T, seeds []uint64) {
	const maxPrograms = 6 // at a time; each has six server processes
	n := newNetwork(t)
	slots := make(chan struct{}, maxPrograms)
	var programs sync.WaitGroup
	for _, seed := range seeds {
		slots <- struct{}{}
		programs.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
				p := newProgram(seed)
				t.Logf("-seeds %d: %v", seed, p)
				testProgram(t, n, p)
			})
		})
	}
	programs.Wait()
}

func testProgram(t *testing.T, n network, p program) {
	var reference outcome
	if !p.hasFault() {
		reference = play(t, p, n.newSite(t, p, natsServer), connectPlain)
	}
	var runs sync.WaitGroup
	for name, connect := range drivers {
		for _, kind := range []serverKind{vigilBroker, natsServer} {
			runs.Go(func() {
				t.Run(fmt.Sprint(name, " at ", kind), func(t *testing.T) {
					o := play(t, p, n.newSite(t, p, kind), connect)
					if !p.hasFault() && o.hasTimedOut() {
						t.Log("not compared with the reference: the end has taken", o.endTook)
					}
					for _, v := range check(p, o, reference) {
						t.Errorf("VIOLATION of %q: %s", v.rule, v.detail)
					}
				})
			})
		}
	}
	runs.Wait()
}
