//go:build slow

package randomfaults

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

var (
	seedsFlag  = flag.String("seeds", "", "the seeds of the schedules, such as 3,17,20-30")
	faultsFlag = flag.String("faults", "0-2", "the faults of each schedule that are applied, counted from 0")
)

func TestMain(m *testing.M) { cluster.Main(m, 4) }

func TestRandomFaults(t *testing.T) {
	testenv.NeedLong(t)
	seeds, env := "1-200", "VIGIL_TEST=long"
	if testenv.IsLikeGVisor() {
		seeds = "1-20"
		env += " VIGIL_TEST_LIKE_GVISOR=yes"
	}
	for _, seed := range parseNumbers(t, cmp.Or(*seedsFlag, seeds)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			s := newSchedule(uint64(seed), cluster.Size)
			s.faults = selectFaults(s.faults, parseNumbers(t, *faultsFlag))
			t.Log(s)
			h, observations, publications := play(t, s)
			for _, o := range observations {
				report(t, o.kind, check(h, o))
			}
			for _, p := range publications {
				t.Logf("%s: %d sent, %d lost", p.kind, len(p.sent), len(p.lost()))
				report(t, p.kind, checkPublisher(h, p))
			}
			if t.Failed() {
				t.Logf("repeat with: %s go test -tags slow ./integration/truereports/randomfaults -seeds %d -faults %s", env, seed, *faultsFlag)
			}
		})
	}
}

func report(t *testing.T, kind clientKind, found violations) {
	for _, r := range slices.Sorted(maps.Keys(found)) {
		all := found[r]
		text := fmt.Sprintf("%s breaks %q: %s", kind, r, all[0])
		if len(all) > 1 {
			text += fmt.Sprintf(", and %d more, up to %s", len(all)-1, all[len(all)-1])
		}
		if kind == plainNATS {
			t.Log("for comparison:", text)
		} else {
			t.Error("VIOLATION:", text)
		}
	}
}

func selectFaults(all []plannedFault, positions []int) (selected []plannedFault) {
	for _, i := range positions {
		if i < len(all) {
			selected = append(selected, all[i])
		}
	}
	return selected
}

func parseNumbers(t *testing.T, list string) (numbers []int) {
	for part := range strings.SplitSeq(list, ",") {
		ends := strings.SplitN(part, "-", 2)
		first, firstErr := strconv.Atoi(ends[0])
		last, lastErr := strconv.Atoi(ends[len(ends)-1])
		if firstErr != nil || lastErr != nil || last < first {
			t.Fatalf("%q: want numbers and ranges, such as 3,17,20-30", list)
		}
		for n := first; n <= last; n++ {
			numbers = append(numbers, n)
		}
	}
	return numbers
}
