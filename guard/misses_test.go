package guard

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// Consumers that miss heartbeats all the time get new connections at growing intervals.
func TestClosePause(t *testing.T) {
	var p closePause
	var minutes []int
	for m := range 250 {
		if p.begin(time.Unix(int64(60*m), 0)) {
			minutes = append(minutes, m)
		}
	}
	if want := []int{0, 1, 3, 7, 15, 31, 63, 123, 183, 243}; !slices.Equal(minutes, want) {
		t.Errorf("new connections in the minutes %v, want %v", minutes, want)
	}
	p.begin(time.Unix(60*400, 0))
	if p.length != minPause {
		t.Errorf("after a quiet hour, the pause is %v", p.length)
	}
}

func TestMissRun(t *testing.T) {
	everySecond := func(from, to int) (seconds []int) {
		for s := from; s <= to; s++ {
			seconds = append(seconds, s)
		}
		return seconds
	}
	for name, tc := range map[string]struct {
		misses    []int
		arrivalAt int
		closeAt   int
	}{
		"two elections":       {slices.Concat(everySecond(1, 14), everySecond(17, 31)), 15, 0},
		"two separate misses": {[]int{30, 61}, 31, 0},
		"rare calls of Fetch": {[]int{10, 130, 250}, 0, 0},
		"stuck":               {everySecond(1, 19), 0, 19},
		"default of Consume":  {[]int{30, 60}, 0, 60},
		"default of Fetch":    {[]int{10, 20, 30}, 0, 30},
		"concurrent Fetch":    {[]int{10, 10, 13, 20, 20, 23, 30}, 0, 30},
	} {
		var r missRun
		for _, s := range tc.misses {
			var arrived uint64
			if s > tc.arrivalAt {
				arrived = 1
			}
			closes := r.add(time.Unix(int64(s), 0), arrived)
			if closes != (s == tc.closeAt) {
				t.Errorf("%s: add returns %v after %d s", name, closes, s)
			}
		}
	}
}

// SpacedConsumerErrors is ConsumerErrors with a clock that advances by 20 s for each error. sub is the consumer's
// subscription, or nil if it is unknown.
func SpacedConsumerErrors(nc *nats.Conn, sub *nats.Subscription) func(error) bool {
	now := time.Now()
	w := &consumerWatch{nc: nc, now: func() time.Time { return now }}
	return func(err error) bool {
		now = now.Add(20 * time.Second)
		return w.report(err, consumerView{Sub: sub})
	}
}
