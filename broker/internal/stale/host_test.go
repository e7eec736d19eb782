package stale

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/failover"
)

func TestGoneHostIsFoundDespiteMoreMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, defaults, acksUntil(0))
		c.Attend()
		time.Sleep(time.Second)
		c.Attend()
		c.closesAfter(t, HostGone, 0, time.Second)
		if !c.IsSuspect() {
			t.Error("queue groups do not avoid the closed client")
		}
	})
}

// The usual heartbeat sends no PING in this time, so only those of the hostCheck can show the power loss.
func TestBusyClientLosesPower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, defaults, acksUntil(5*time.Second))
		c.Attend()
		c.closesAfter(t, HostGone, 5*time.Second, 7*time.Second)
	})
}

func TestAcksWithoutProgressAreNoSignOfLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, defaults, func(*fakeConn) failover.TCP {
			return failover.TCP{Known: true, Acked: 100, Unacked: 1, Backoff: 1, SinceAck: 300 * ms}
		})
		c.Attend()
		c.closesAfter(t, HostGone, time.Second, 2*time.Second)
	})
}

func TestUnreachableClientStaysUntilItIsDismissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, defaults, acksUntil(0))
		c.isIdle.Store(true)
		c.Attend()
		for outage := range int64(2) {
			c.Heard()
			if c.IsUnreachable() {
				t.Error("unreachable although data has arrived")
			}
			time.Sleep(10 * time.Second)
			if reports := c.outages.Load(); !c.IsUnreachable() || !c.IsSuspect() || len(c.closed) > 0 || reports != outage+1 {
				t.Fatalf("unreachable %v, suspect %v, %d closes, %d reports", c.IsUnreachable(), c.IsSuspect(), len(c.closed), reports)
			}
		}
		c.Dismiss()
		c.closesAfter(t, HostGone, 0, 0)
	})
}
