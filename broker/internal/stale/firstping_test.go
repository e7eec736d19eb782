package stale

import (
	"testing"
	"time"

	"vigil/heartbeat"
)

// nats.go fails to connect if a PING arrives before the first PONG.
func TestFirstPingWaitsAfterAStall(t *testing.T) {
	connected := time.Now()
	p := newPlan(heartbeat.Within(time.Hour), connected, 0, 0)
	s := signs{heard: connected, firstOpHandled: connected, firstOpInTime: true}
	if d := p.check(p.due.Add(time.Second), s); d.ping {
		t.Error("the broker sends a PING before it has read the input from its stall")
	}
	if d := p.check(p.due, s); !d.ping {
		t.Error("the first PING does not follow")
	}
}
