package stale

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/heartbeat"
)

// nats.go fails to connect if a PING arrives before the first PONG.
func TestFirstPingWaitsAfterAStall(t *testing.T) {
	connected := time.Now()
	p := newPlan(&Pings{Heartbeat: heartbeat.Within(time.Hour)}, connected, 0, 0)
	s := signs{heard: connected, firstOpHandled: connected, firstOpInTime: true}
	if d := p.check(p.due.Add(time.Second), s); d.ping {
		t.Error("the broker sends a PING before it has read the input from its stall")
	}
	if d := p.check(p.due, s); !d.ping {
		t.Error("the first PING does not follow")
	}
}

func TestFirstPingIsLeftToAHeartbeatThatIsAlmostDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, heartbeat.Config{Idle: 2500 * ms, Interval: 2 * time.Second, Probes: 2}, unknownTCP)
		c.closesAfter(t, NoAnswer, 6500*ms, 6500*ms+idleSlack)
		if n := c.pings.Load(); n != 2 {
			t.Errorf("got %d PINGs, want the 2 of the heartbeat", n)
		}
	})
}
