package failover

import (
	"testing"
	"time"
)

// A peer that begins to read again has just opened its window. The backoff is still that of the window probes.
func TestOpenedWindowIsAnAnswer(t *testing.T) {
	tcp := TCP{Known: true, Unacked: 2, Unsent: 200_000, Backoff: 4, SinceAck: 4 * time.Millisecond, RTT: 5 * time.Millisecond}
	if tcp.IsUnanswered() || !tcp.Acknowledges(time.Second) {
		t.Error("a peer that has just answered counts as gone")
	}
	tcp.SinceAck = time.Second
	if !tcp.IsUnanswered() {
		t.Error("a silent peer counts as answering")
	}
}
