package endings

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
)

// quickSeeds has these programs. Choose them again if you change the generator.
//
//	  8  Respond and Close
//	 22  answered requests with Confirmed, before a reconnect and before a stop
//	179  Close after a crash was detected
//	196  Publish and Close, while a PONG is in flight
const quickSeeds = "8,22,179,196"

var seedsFlag = flag.String("seeds", "", "the seeds of the programs, such as 3,17,20-30; the default depends on VIGIL_TEST")

var drivers = map[string]func(*run) client{"clients": connectClients, "guard": connectGuard, "proxy": connectProxy}

func TestMain(m *testing.M) {
	testenv.Play(map[string]func([]string) error{serveCommand: serve})
	testenv.SideBySide(6)
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m, testenv.ObjectStoreLeak...) }))
}

func TestEndings(t *testing.T) {
	n := newNetwork(t)
	seeds := cmp.Or(*seedsFlag, testenv.Pick(quickSeeds, quickSeeds, "1-300"))
	for _, seed := range parseSeeds(t, seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			p := newProgram(seed)
			t.Logf("-seeds %d: %v", seed, p)
			testProgram(t, n, p)
		})
	}
}

func testProgram(t *testing.T, n network, p program) {
	var reference outcome
	if !p.hasFault() {
		reference = play(t, p, n.newSite(t, p, natsServer), connectPlain)
	}
	var runs sync.WaitGroup
	for name, connect := range drivers {
		for _, kind := range []serverKind{vigilBroker, natsServer} {
			// With t.Parallel, these runs would wait for the references of all seeds.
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

func parseSeeds(t *testing.T, list string) (seeds []uint64) {
	for part := range strings.SplitSeq(list, ",") {
		from, to, _ := strings.Cut(part, "-")
		first, firstErr := strconv.ParseUint(from, 10, 32)
		last, lastErr := strconv.ParseUint(cmp.Or(to, from), 10, 32)
		if firstErr != nil || lastErr != nil || last < first {
			t.Fatalf("%q: want numbers and ranges, such as 3,17,20-30", list)
		}
		for seed := first; seed <= last; seed++ {
			seeds = append(seeds, seed)
		}
	}
	return seeds
}
