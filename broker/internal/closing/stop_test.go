package closing

import (
	"testing"
	"time"

	"vigil/internal/failover"
)

func TestStopWait(t *testing.T) {
	const short = 3500 * time.Millisecond
	backlog := Output{Queued: 64e6, TCP: failover.TCP{Known: true, Acked: 1e9}}
	for name, c := range map[string]struct {
		output      Output
		rate, limit float64 // the peer accepts rate bytes a second, and limit bytes in total
		want        time.Duration
	}{
		"publisher":                  {Output{}, 0, 0, 100 * time.Millisecond},
		"idle subscriber":            {Output{HadMessages: true, TCP: failover.TCP{SinceAck: time.Minute}}, 0, 0, 100 * time.Millisecond},
		"recent message":             {Output{HadMessages: true}, 0, 0, short},
		"data in the kernel":         {Output{HadMessages: true, TCP: failover.TCP{SinceAck: time.Minute, Unsent: 1}}, 0, 0, short},
		"frozen":                     {backlog, 0, 0, short},
		"frozen on a slow link":      {backlog, 1e4, 1e5, short},
		"frozen with a large buffer": {backlog, 1e6, 6e6, short},
		"freezes early":              {backlog, 20e6, 20e6, short},
		"freezes later":              {backlog, 5e6, 20e6, 5500 * time.Millisecond},
		"reads":                      {backlog, 3e6, 64e6, 8 * time.Second},
		"reads without TCP data":     {Output{Queued: 64e6}, 3e6, 64e6, 8 * time.Second},
	} {
		var wait StopWait
		var total time.Duration
		now := c.output
		for next := wait.Step(now); next > 0; next = wait.Step(now) {
			total += next
			accepted := min(c.rate*total.Seconds(), c.limit)
			now.Queued = c.output.Queued - int(accepted)
			if now.TCP.Known {
				now.TCP.Acked = c.output.TCP.Acked + int64(accepted)
			}
		}
		if total != c.want {
			t.Errorf("%s: waited %v, want %v", name, total, c.want)
		}
	}
}
