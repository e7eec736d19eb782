package stale

import (
	"testing"
	"time"

	"vigil/internal/failover"
)

func TestFailedDialEndsTheWaitForAHub(t *testing.T) {
	now := time.Unix(100, 0)
	for name, answered := range map[string]time.Time{"the only hub": {}, "another hub answers": now} {
		w := PeerWait{Began: now, Replacement: failover.Replacement{
			New: failover.ServerID{Address: "b"}, SilentSince: now, Answered: answered, MaxPause: time.Hour, Acknowledged: true,
		}}
		for dial, want := range map[failover.DialResult]bool{failover.Accepted: false, failover.NotAccepted: true} {
			w.Dial = dial
			isOver := w.Step(now, failover.TCP{})
			if isOver != want {
				t.Errorf("%s, result %d: the wait is over: %t", name, dial, isOver)
			}
		}
	}
}
