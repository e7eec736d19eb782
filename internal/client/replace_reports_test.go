package client

import (
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/connection"
)

// The server answers again after a pause, but brings no messages until it fails.
func TestWindowIncludesMessagesThatWaitInRoutes(t *testing.T) {
	withTwoServers(t, Config{}, OnLeave, func(c *twoServers) {
		c.feed(time.Second, 10*time.Millisecond)
		c.net.Freeze(address)
		c.feed(1500*time.Millisecond, 10*time.Millisecond, c.other)
		c.net.Thaw(address)
		c.feed(2*time.Second, 10*time.Millisecond, c.other)
		c.net.Vanish(address)
		c.feed(3*time.Second, 10*time.Millisecond, c.other)
		if missed := c.wantMissedInWindow(); missed < 350 {
			t.Errorf("only %d messages were missed; events %s", missed, c.kinds())
		}
	})
}

func TestProtectedNamesASilentServer(t *testing.T) {
	for _, c := range []struct {
		name   string
		wait   time.Duration
		silent []string
	}{
		{"soon", 0, []string{"nats://other:4222"}},
		{"after 2 minutes", 2 * time.Minute, nil},
	} {
		withTwoServers(t, Config{}, Always, func(s *twoServers) {
			s.feed(time.Second, 100*time.Millisecond)
			if e := s.last(connection.EventProtected); e.PublishersAtRisk {
				t.Errorf("before the silence: %v", e)
			}
			s.net.Freeze(s.other.addr)
			time.Sleep(3*time.Second + c.wait)
			s.net.Thaw(s.other.addr)
			time.Sleep(time.Minute)
			e, isAtRisk := s.last(connection.EventProtected), c.silent != nil
			isNamed := strings.Contains(e.String(), "publishers at nats://other:4222")
			if e.PublishersAtRisk != isAtRisk || isNamed != isAtRisk || !slices.Equal(e.SilentServers, c.silent) {
				t.Errorf("%s: %v; events %s", c.name, e, s.kinds())
			}
		})
	}
}
