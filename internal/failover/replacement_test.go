package failover

import (
	"testing"
	"time"
)

// After a pause, a server reads the rest of a large message before it can answer a PING. During that upload, there are
// always unacknowledged segments, and TCP repeats some. Only a connection without progress is forgotten by the network.
func TestUploadAfterPauseIsNotForgotten(t *testing.T) {
	server, start := ServerID{Address: "a", ID: "1"}, time.Unix(100, 0)
	for ackedPerStep, want := range map[int64]time.Duration{0: 120 * time.Millisecond, 8192: 5 * time.Second} {
		r := Replacement{Old: server, New: server, Acknowledged: true, SilentSince: start.Add(-4 * time.Second), Answered: start}
		tcp, now := TCP{Known: true, Unacked: 2, Unsent: 200_000, Acked: 500_000, RTT: 15 * time.Millisecond}, start
		for !r.Due(now, tcp) {
			now = now.Add(20 * time.Millisecond)
			tcp.Resent = 1
			tcp.Acked += ackedPerStep
		}
		if got := now.Sub(start); got != want {
			t.Errorf("%d bytes are acknowledged in each step: closed after %v, want %v", ackedPerStep, got, want)
		}
	}
}
