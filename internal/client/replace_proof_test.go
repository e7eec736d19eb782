package client

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// The server pauses, and has lost its routes when it continues.
func TestPauseInAClusterHasADeafWindow(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		c.net.Cut(c.other.addr)
		c.net.Freeze(address)
		c.feed(3*time.Second, 10*time.Millisecond, c.other)
		c.net.Thaw(address)
		c.feed(time.Second, 10*time.Millisecond, c.other)
		c.feed(time.Second, 10*time.Millisecond)
		if missed, e := c.wantMissedInWindow(), c.last(connection.EventResumed); missed != 400 || e.PublishersAtRisk || c.client.Stats().Deaf != e.Deaf() {
			t.Errorf("%d messages were missed; %v", missed, e)
		}
	})
}

func TestDeafWindowIncludesTheOtherServers(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		c.net.Vanish(address)
		time.Sleep(3 * time.Second)
		if e := c.last(connection.EventResumed); e.DeafTo.Sub(e.At) != merge.Overlap || !e.PublishersAtRisk {
			t.Errorf("at %s: %v", e.At.Format(clock), e)
		}
	})
}

// The only other server is cut off from the cluster, so the one in lame duck mode is better until it has messages, too.
func TestLameDuckWaitsForAServerWithMessages(t *testing.T) {
	testenv.NeedAll(t)
	for _, lines := range []Lines{Always, OnDoubt} {
		withTwoServers(t, Config{}, lines, func(c *twoServers) {
			c.feed(time.Second, 10*time.Millisecond, c.peer)
			c.peer.conn(0).send(lameDuckInfo)
			c.feed(8*time.Second, 10*time.Millisecond, c.peer)
			if kinds := c.kinds(); strings.Contains(kinds, "lost") {
				t.Errorf("events %s", kinds)
			}
			c.feed(20*time.Second, 10*time.Millisecond)
			c.wantAll()
			if e := c.last(connection.EventResumed); e.Deaf() != 0 || e.PublishersAtRisk {
				t.Errorf("event %v", e)
			}
		})
	}
}

// One subscription has proof for the second server, but another one has messages only at the first.
func TestOneSubscriptionKeepsTheClientAtItsServer(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		sid := c.subscribe(Always, "local")
		c.feed(2*time.Second, 20*time.Millisecond)
		c.peer.conn(0).send("MSG local " + sid + " 0\r\n\r\n")
		c.feed(3*merge.MaxBehind, 20*time.Millisecond, c.other)
		if s := c.client.Status(); strings.Contains(c.kinds(), "lost") || s.Protection != connection.Unprotected {
			t.Errorf("events %s, status %+v", c.kinds(), s)
		}
	})
}

// Logins expire, so the servers close both lines shortly after each other, again and again.
func TestTakeoverEndsASeriesOfShortConnections(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		for range 20 {
			time.Sleep(6 * time.Second)
			main, second := c.peer, c.other
			if c.client.Status().Server == "nats://"+c.other.addr {
				main, second = second, main
			}
			expiring := second.conn(second.count() - 1)
			main.conn(main.count() - 1).nc.Close()
			time.Sleep(10 * time.Millisecond)
			expiring.nc.Close()
			time.Sleep(4*DefaultRetryBase + 50*time.Millisecond)
			if !c.client.Connected() {
				t.Errorf("the client still waits: %v", c.last(connection.EventRetrying))
			}
		}
	})
}

func TestShortSubscriptionsShareASecondLine(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		for range 20 {
			sid := c.subscribe(Always, "short")
			time.Sleep(100 * time.Millisecond)
			c.client.Unsubscribe(sid, 0)
			time.Sleep(300 * time.Millisecond)
		}
		if n := c.other.count(); n != 1 {
			t.Errorf("%d logins at the second server", n)
		}
	})
}

func TestSilentServerIsTheLastChoice(t *testing.T) {
	servers, _ := parseServers("a,b,c")
	now := time.Now()
	for after, want := range map[time.Duration]string{time.Second: "c:4222", time.Hour: "a:4222"} {
		p := newRankedServers(servers)
		p.recordLoss("a:4222", &connection.Loss{Cause: connection.CauseHostGone, At: now})
		p.recordFailure("c:4222", search.NoAnswer)
		p.avoidSilent(now.Add(after))
		p.moveLast("b:4222")
		if s := p.entries[0]; s.address != want {
			t.Errorf("after %v, the first choice is %s, want %s", after, s.address, want)
		}
	}
}

// The new server must have learned of the UNSUB at the old one. Otherwise it sends the client's jobs there.
func TestMemberWithNoEchoWaitsAfterAMove(t *testing.T) {
	withTwoServers(t, Config{NoEcho: true}, OnDoubt, func(c *twoServers) {
		if _, err := c.client.Subscribe("jobs", "workers", func(*wire.Op) {}); err != nil {
			t.Fatal(err)
		}
		c.peer.conn(0).send(lameDuckInfo)
		for !strings.Contains(c.kinds(), "resumed") {
			time.Sleep(time.Millisecond)
		}
		c.publish("job")
		c.flush()
		if waited := time.Since(c.last(connection.EventLost).At); waited < merge.Overlap || waited > 2*merge.Overlap {
			t.Errorf("the job was sent %v after the UNSUB", waited)
		}
	})
}

func TestOrdinarySubscriptionKeepsTheClientAtItsServer(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		sid := c.subscribe(OnDoubt, "local")
		c.feed(2*time.Second, 20*time.Millisecond)
		for i := range 200 {
			c.peer.conn(0).send(fmt.Sprintf("MSG local %s 3\r\n%03d\r\n", sid, i))
			c.feed(100*time.Millisecond, 20*time.Millisecond, c.other)
		}
		if kinds := c.kinds(); strings.Contains(kinds, "lost") {
			t.Errorf("events %s", kinds)
		}
	})
}

// No message falls into the time in which the lines get in step.
func TestLameDuckWithFewMessages(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		c.feed(100*time.Millisecond, 100*time.Millisecond, c.peer)
		c.peer.conn(0).send(lameDuckInfo)
		time.Sleep(900 * time.Millisecond)
		c.feed(2*time.Second, time.Second, c.peer)
		c.wantAll()
	})
}

func TestArrivalAwaitsTheFailover(t *testing.T) {
	withTwoServers(t, Config{SecondLine: true}, OnDoubt, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		c.net.Vanish(address)
		c.feed(time.Second, 10*time.Millisecond)
		if err := c.client.AwaitArrival(c.t.Context()); err != nil || !slices.Contains(c.received(), "199") {
			t.Errorf("got %v after %d messages", err, len(c.received()))
		}
	})
}

func TestLameDuckWithEqualMessages(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		c.peer.conn(0).send(lameDuckInfo)
		const sent = 200
		for range sent {
			c.send(7)
			time.Sleep(10 * time.Millisecond)
		}
		if e, got := c.last(connection.EventResumed), len(c.received()); e.Deaf() != 0 || got < sent || got > sent+1 {
			t.Errorf("%d of %d messages; %v", got, sent, e)
		}
	})
}

// A comparison waits for a slow program. The client must still report a loss in time, and change its server.
func TestSlowProgramDoesNotHideALoss(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		c.client.Unsubscribe(c.sid, 0)
		var delay atomic.Int64
		defer delay.Store(0)
		if _, err := c.client.SubscribeOn(Always, "s", "", func(*wire.Op) { time.Sleep(time.Duration(delay.Load())) }, nil); err != nil {
			t.Fatal(err)
		}
		c.feed(3*time.Second, 200*time.Millisecond)
		delay.Store(int64(300 * time.Millisecond))
		c.net.Vanish(address)
		c.feed(2*time.Second, 200*time.Millisecond)
		if n := c.client.Stats().Losses; n != 1 {
			t.Errorf("%d losses after 2 s", n)
		}
		c.feed(20*time.Second, 200*time.Millisecond)
		if n := c.client.Stats().Reconnects; n != 1 {
			t.Errorf("%d reconnects", n)
		}
	})
}

// Only messages count that the main line never brings.
func TestSavedMessages(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		c.stall(500 * time.Millisecond)
		c.feed(3*time.Second, 10*time.Millisecond)
		c.net.Vanish(address)
		c.feed(time.Second, 10*time.Millisecond)
		time.Sleep(2 * time.Second)
		c.wantAll()
		if n := c.client.Stats().Saved; n != 100 {
			t.Errorf("%d messages were saved, want 100", n)
		}
	})
}
