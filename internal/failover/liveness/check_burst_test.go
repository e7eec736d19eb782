package liveness

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
)

// A silent server gets a burst of PINGs only if a packet may be lost. It is stale at the same time in each case.
func TestBurstNeedsSignOfLoss(t *testing.T) {
	for name, c := range map[string]struct {
		acked  int              // PINGs that the server's kernel acknowledges
		change func(*ConnFacts) // after the first PING
		pings  int
		cause  connection.Cause
	}{
		"slow":              {12, nil, 3, connection.CauseFrozen},
		"dead":              {0, nil, 12, connection.CauseHostGone},
		"dies after a PING": {1, nil, 9, connection.CauseHostGone},
		"gap":               {12, func(f *ConnFacts) { f.TCP.Unread = 1 }, 12, connection.CauseStalled},
		"repeated PING":     {12, func(f *ConnFacts) { f.TCP.Resent = 1 }, 12, connection.CauseFrozen},
		"proxy":             {12, func(f *ConnFacts) { f.HasProxy = true }, 12, connection.CauseFrozen},
		"no TCP_INFO":       {12, func(f *ConnFacts) { f.TCP.Known = false }, 12, connection.CauseStale},
	} {
		t.Run(name, func(t *testing.T) {
			start := time.Now()
			check := Check{Bound: heartbeat.Default().Bound()}
			check.Restart(heartbeat.Default().Detector(start), start, false)
			pings, ackedAt := 0, start
			d := Decision{Next: start}
			for d.Loss == nil {
				f := ConnFacts{Now: d.Next, LastByte: start, Reading: true, Last: start, Unanswered: pings}
				f.TCP = connection.TCPEvidence{Known: true, Unacked: max(0, pings-c.acked), SinceData: f.Now.Sub(start), SinceAck: f.Now.Sub(ackedAt)}
				if pings > 0 && c.change != nil {
					c.change(&f)
				}
				d = check.Step(f)
				if d.Ping {
					pings++
				}
				if d.Ping && pings <= c.acked {
					ackedAt = f.Now
				}
			}
			if took := d.Loss.At.Sub(start); pings != c.pings || d.Loss.Cause != c.cause || took != check.Bound {
				t.Errorf("%d PINGs, %v after %v; want %d, %v after %v", pings, d.Loss.Cause, took, c.pings, c.cause, check.Bound)
			}
		})
	}
}
