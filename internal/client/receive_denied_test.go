package client

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// revoke ends the subscription to "s" as nats-server does after a reload.
func (p *peer) revoke() {
	p.deniesSubs.Store(true)
	c := p.inUse()
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.nc, "-ERR 'Permissions Violation for Subscription to \"s\" (sid %q)'\r\n", c.subs["s"])
	delete(c.subs, "s")
}

func TestRestoredPermissionProtectsAgain(t *testing.T) {
	for _, tc := range []struct {
		name        string
		isOwnDenied bool
		events      string
	}{
		{"second line", false, "connected, protected, unprotected, protected"},
		{"both lines", true, "connected, protected, server error, unprotected, protected"},
	} {
		withTwoServers(t, Config{}, Always, func(c *twoServers) {
			c.feed(time.Second, 100*time.Millisecond)
			if tc.isOwnDenied {
				c.peer.revoke()
			}
			c.other.revoke()
			time.Sleep(35 * time.Second)
			c.peer.deniesSubs.Store(false)
			c.other.deniesSubs.Store(false)
			time.Sleep(6 * time.Second)
			c.feed(15*time.Second, 100*time.Millisecond)
			c.wantKinds(tc.name, tc.events)
			c.net.Vanish(address)
			c.feed(3*time.Second, 100*time.Millisecond)
			c.wantAll()
		})
	}
}

// The -ERR after a reload does not name the queue group.
func TestRevokedGroupMemberIsRepeatedUntilItEnds(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		testenv.Must(t, c.client.Unsubscribe(c.sid, 0))
		sid := testenv.MustGet[string](t)(c.client.Subscribe("s", "q", func(*wire.Op) {}))
		c.flush()
		sentAfterRevoke := func(meanwhile func()) []string {
			c.peer.revoke()
			c.peer.deniesSubs.Store(false)
			time.Sleep(time.Second)
			meanwhile()
			time.Sleep(time.Second)
			before := len(c.peer.conn(0).told())
			time.Sleep(3 * repeatDeniedAfter)
			return c.peer.conn(0).told()[before:]
		}
		if got := sentAfterRevoke(func() {}); !slices.Equal(got, []string{"SUB s q " + sid}) {
			t.Errorf("the client has sent %q", got)
		}
		if got := sentAfterRevoke(func() { testenv.Must(t, c.client.Unsubscribe(sid, 0)) }); len(got) > 0 {
			t.Errorf("after Unsubscribe, the client has sent %q", got)
		}
	})
}

// The spare line keeps the subscription while the own line loses it and gets it again.
func TestRestoredOwnLineRepeatsNoMessage(t *testing.T) {
	withTwoServers(t, Config{}, Always, func(c *twoServers) {
		c.feed(time.Second, 100*time.Millisecond)
		c.peer.revoke()
		c.feed(15*time.Second, 100*time.Millisecond)
		c.peer.deniesSubs.Store(false)
		c.feed(30*time.Second, 100*time.Millisecond)
		c.wantAll()
	})
}

func TestManyDeniedSubscriptionsAreRestoredOnce(t *testing.T) {
	withTwoServers(t, Config{}, OnDoubt, func(c *twoServers) {
		const count = 2000
		c.flush()
		before := len(c.peer.conn(0).told())
		c.peer.deniesSubs.Store(true)
		for i := range count {
			testenv.MustGet[string](t)(c.client.Subscribe(fmt.Sprint("s.", i/2), "", func(*wire.Op) {}))
		}
		time.Sleep(25 * time.Second)
		c.peer.deniesSubs.Store(false)
		time.Sleep(3 * repeatDeniedAfter)
		if n := len(c.peer.conn(0).told()) - before; n != count {
			t.Errorf("the server has accepted %d operations, want %d", n, count)
		}
	})
}
