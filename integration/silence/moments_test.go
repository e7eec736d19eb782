package silence_test

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

// These tests act at a moment that depends on the client, so each client has a stage of its own. They need no twin.

// forEachClient runs a test in virtual time, for a program that receives.
func forEachClient(t *testing.T, f *outage, test func(*testing.T, *cell, *memoryMachine)) {
	for _, client := range vigilsClients {
		t.Run(client.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				s, c := scene{fault: f, path: direct}, &cell{program: receives, client: client}
				st := newStage(t, s, newMemory(t, s), c)
				defer st.release()
				time.Sleep(settle)
				test(t, c, st.machine.(*memoryMachine))
			})
		})
	}
}

// The connection survives. The server's data arrives first, and the new SUB only after the wait for a PONG.
func TestSubscriptionInAnOutage(t *testing.T) {
	forEachClient(t, cut, func(t *testing.T, c *cell, m *memoryMachine) {
		m.eachClientOf(m.public, m.CutFrom)
		m.cut()
		lost := c.events.Next(t, connection.EventLost)
		testenv.Must(t, c.session.subscribe("new"))
		m.Heal(m.public)
		for range liveness.MaxPongWait/second + 1 {
			c.sendPrice()
			time.Sleep(second)
		}
		m.heal()
		if e := c.events.Next(t, connection.EventResumed); !e.DeafFrom.Before(lost.At) || !e.DeafTo.Equal(time.Now()) {
			t.Errorf("want a window for the whole outage, which ends now: %v", e)
		}
	})
}

// The old server's data arrives just before another server answers, and its PONG only later.
func TestDataKeepsAConnectionUntilItsPong(t *testing.T) {
	forEachClient(t, diesAfterCut, func(t *testing.T, c *cell, m *memoryMachine) {
		m.eachClientOf(m.public, m.CutFrom)
		m.removeRoute()
		c.sendPrice()
		lost := c.events.Next(t, connection.EventLost)
		standby := c.stage.standby.address()
		c.stage.startStandby()
		m.Delay(standby, 10*time.Millisecond)
		dials := m.Stats(standby).Conns
		for m.Stats(standby).Conns == dials {
			time.Sleep(time.Millisecond)
		}
		m.Heal(m.public)
		time.Sleep(liveness.MaxPongWait / 2)
		m.restoreRoute()
		if e := c.events.Next(t, connection.EventResumed); e.Server != lost.Server {
			t.Errorf("the connection was replaced:\n%v", &c.events)
		}
	})
}

// Only nats.go's own PINGs limit a hang, after 4 to 6 minutes.
func TestNoTimerEndsASubscribersHang(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, c := scene{fault: &outage{serverPings: time.Hour}, path: direct}, &cell{program: receives, client: own}
		st := newStage(t, s, newMemory(t, s), c)
		st.hang()
		c.sendPrice()
		time.Sleep(10 * time.Minute)
		st.thaw()
		if e := c.events.Next(t, connection.EventResumed); e.Deaf() > 0 {
			t.Errorf("the connection was replaced:\n%v", &c.events)
		}
		testenv.Eventually(t, "the price", c.prices.hasLast)
	})
}
