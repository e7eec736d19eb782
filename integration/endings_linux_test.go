package integration_test

import (
	"cmp"
	"flag"
	"strconv"
	"strings"
	"testing"

	"vigil/integration/internal/endings"
	"vigil/internal/testenv"
)

// quickSeeds has these programs. Choose them again if you change the generator.
//
//	  8  Respond and Close
//	 22  answered requests with Confirmed, before a reconnect and before a stop
//	179  Close after a crash was detected
//	196  Publish and Close, while a PONG is in flight
const quickSeeds = "8,22,179,196"

var seedsFlag = flag.String("seeds", "", "the seeds of TestEndings, such as 3,17,20-30; the default depends on VIGIL_TEST")

// Short random programs drain or close in the middle of their work. They lose no message without a report.
func TestEndings(t *testing.T) {
	if !testenv.Long() { // 300 programs would disturb the times that the other tests then check
		t.Parallel()
	}
	seeds := cmp.Or(*seedsFlag, testenv.Pick(quickSeeds, quickSeeds, "1-300"))
	endings.Run(t, parseSeeds(t, seeds))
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
