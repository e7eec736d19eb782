package client

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/protocol/wire"
)

// beginMoveAfterASilence lets a second line fall silent. Its successor leads to another process, which lacks all messages.
// Then the own server enters lame duck mode. The result is that new process.
func (c *twoServers) beginMoveAfterASilence() *peer {
	third := newPeer(c.t, c.net)
	third.addr = "third:4222"
	third.info.ServerID = "T"
	third.info.Cluster = "c"
	third.start()
	c.feed(5*time.Second, 10*time.Millisecond)
	c.peer.conn(0).send(`INFO {"connect_urls":["third:4222"]}` + "\r\n")
	c.net.Vanish(c.other.addr)
	c.feed(5*time.Second, 10*time.Millisecond, c.peer, third)
	c.feed(time.Second, 10*time.Millisecond, c.peer)
	c.peer.conn(0).send(lameDuckInfo)
	return third
}

func TestWaitForRoutesDoesNotDelayPublishing(t *testing.T) {
	withTwoServers(t, Config{NoEcho: true}, Always, func(c *twoServers) {
		if _, err := c.client.Subscribe("jobs", "workers", func(*wire.Op) {}); err != nil {
			c.t.Fatal(err)
		}
		third := c.beginMoveAfterASilence()
		defer third.stop()
		for range 80 {
			c.publish("job")
			c.feed(100*time.Millisecond, 10*time.Millisecond, c.peer)
			if c.client.Status().Queued.Messages > 20 {
				t.Error("the jobs of 2 s are queued")
				return
			}
		}
	})
}

// By default, nats-server begins to close its clients after 10 s.
func TestWaitForRoutesLeavesTimeForASearch(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		third := c.beginMoveAfterASilence()
		defer third.stop()
		c.feed(4*time.Second, 10*time.Millisecond, c.peer)
		if n := third.count(); n != 1 {
			t.Errorf("%d logins during the wait, want 1", n)
		}
		c.feed(4*time.Second, 10*time.Millisecond, c.peer)
		if n := third.count(); n < 2 {
			t.Errorf("%d logins after 8 s, want a new search", n)
		}
	})
}

func TestGraceEndsDuringTheWaitForRoutes(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		third := c.beginMoveAfterASilence()
		defer third.stop()
		c.feed(3*time.Second, 10*time.Millisecond, c.peer)
		c.peer.conn(0).nc.Close()
		time.Sleep(time.Second)
		c.wantAll()
		if e := c.last(connection.EventResumed); e.Deaf() == 0 || !e.PublishersAtRisk {
			t.Errorf("the new server lacks messages, but the event is: %v", e)
		}
	})
}
