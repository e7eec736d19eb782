package guard

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// If a consumer misses heartbeats all the time, it gets new connections at growing intervals. A single missed heartbeat
// is ignored.
func TestMisses(t *testing.T) {
	var m missedHeartbeats
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	start := now
	var renewed []time.Duration
	for now.Sub(start) < 4*time.Hour { // a heartbeat is missed every 10 s
		if m.add(now, 0) {
			renewed = append(renewed, now.Sub(start))
		}
		now = now.Add(10 * time.Second)
	}
	if len(renewed) < 6 || len(renewed) > 9 || renewed[0] != 10*time.Second {
		t.Errorf("new connections after %v", renewed)
	}
	for k := 2; k < len(renewed); k++ {
		if before, next := renewed[k-1]-renewed[k-2], renewed[k]-renewed[k-1]; next < before || next > maxPause+time.Minute {
			t.Errorf("%v apart, and then %v", before, next)
		}
	}
	m = missedHeartbeats{}
	for range 100 {
		if now = now.Add(2 * time.Minute); m.add(now, 0) {
			t.Fatal("a new connection for heartbeats that were missed now and then")
		}
	}
}

func TestMissesAndElections(t *testing.T) {
	everySecond := func(from, to int) (seconds []int) {
		for s := from; s <= to; s++ {
			seconds = append(seconds, s)
		}
		return seconds
	}
	for name, tc := range map[string]struct {
		periods []time.Duration
		misses  []int
		closeAt int
	}{
		"elections":          {[]time.Duration{0, time.Second}, slices.Concat(everySecond(1, 14), everySecond(30, 44)), 0},
		"close elections":    {[]time.Duration{time.Second}, slices.Concat(everySecond(1, 12), everySecond(17, 29)), 0},
		"single misses":      {[]time.Duration{time.Second}, []int{1, 31, 41, 51}, 0},
		"stuck":              {[]time.Duration{0, time.Second}, everySecond(1, 30), 18},
		"default of Consume": {[]time.Duration{0, 30 * time.Second}, []int{30, 60, 90}, 60},
		"default of Fetch":   {[]time.Duration{0, 10 * time.Second}, []int{10, 20, 30}, 20},
		"concurrent Fetch":   {[]time.Duration{0}, []int{10, 10, 20, 20}, 20},
		"staggered Fetch":    {[]time.Duration{0}, []int{10, 13, 20, 23, 30, 33}, 33},
	} {
		for _, period := range tc.periods {
			var m missedHeartbeats
			for i, s := range tc.misses {
				if closes := m.add(time.Unix(int64(s), 0), period); closes != (i == slices.Index(tc.misses, tc.closeAt)) {
					t.Errorf("%s, period %v: add returns %v after %d s", name, period, closes, s)
				}
			}
		}
	}
}

// PullHeartbeat is for the tests of package guard_test.
var PullHeartbeat = pullHeartbeat

// SpacedConsumerErrors is ConsumerErrors with a clock that advances by 10 s for each miss.
func SpacedConsumerErrors(nc *nats.Conn) func(error) bool {
	now := time.Now()
	report := consumerErrors(nc, func() time.Time {
		now = now.Add(10 * time.Second)
		return now
	})
	return func(err error) bool { return report(err, 0) }
}
