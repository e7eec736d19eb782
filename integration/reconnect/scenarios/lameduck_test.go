//go:build slow

package scenarios_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// service is one address that forwards to several servers, like a Kubernetes Service. The servers announce no
// addresses.
type service struct {
	addr string

	mu    sync.Mutex
	nodes []string // guarded by mu: servers for the next connections, in order; the last one is for all others
}

func newService(t *testing.T, nodes ...string) *service {
	t.Helper()
	s := &service{nodes: nodes}
	s.addr, _ = answer(t, local, func(c net.Conn) {
		s.mu.Lock()
		to := s.nodes[0]
		if len(s.nodes) > 1 {
			s.nodes = s.nodes[1:]
		}
		s.mu.Unlock()
		if n, err := net.Dial("tcp", to); err == nil {
			forward(c, n)
		}
	})
	return s
}

func (s *service) lead(nodes ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes = nodes
}

// defaultGrace is the default of lame_duck_grace_period in nats-server. The waits of the clients are chosen for it.
const defaultGrace = server.DEFAULT_LAME_DUCK_GRACE_PERIOD

// restarting returns the options of a nats-server that announces no other servers. In lame duck mode, it serves its
// clients for the time grace.
func restarting(where netip.AddrPort, grace time.Duration) server.Options {
	return server.Options{
		Host:                where.Addr().String(),
		Port:                int(where.Port()),
		LameDuckGracePeriod: grace,
		LameDuckDuration:    grace + time.Second,
		Cluster:             server.ClusterOpts{NoAdvertise: true},
	}
}

// A server enters lame duck mode. The subscriber moves to another one before the server ends, and misses no message,
// even if the service first forwards it to the old server again.
func TestLameDuckBehindAService(t *testing.T) {
	t.Parallel()
	for _, back := range []int{0, 1, 4} {
		t.Run(fmt.Sprintf("%d times back", back), func(t *testing.T) {
			t.Parallel()
			o := restarting(local, defaultGrace)
			servers := natsserver.StartCluster(t, o, o)
			old, other := servers[0], servers[1]
			way := newService(t, old.Addr().String())
			s, events := connectSubscriber(t, "nats://"+way.addr, subscriber.Config{})
			got := make(chan uint64, 1<<16)
			_, err := s.SubscribeFunc("n", func(m *subscriber.Msg) { got <- binary.BigEndian.Uint64(m.Data) })
			testenv.Must(t, err)
			testenv.Must(t, s.Flush(withTimeout(t)))
			p, _ := connectPublisher(t, other.ClientURL(), publisher.Config{})
			publish := func(n uint64) {
				testenv.Must(t, p.PublishSync(withTimeout(t), "n", binary.BigEndian.AppendUint64(nil, n)))
			}
			testenv.Eventually(t, "the subscription at the other server", func() bool {
				return other.GlobalAccount().SubscriptionInterest("n")
			})
			var nodes []string
			for range back {
				nodes = append(nodes, old.Addr().String())
			}
			way.lead(append(nodes, other.Addr().String())...)
			stopped := make(chan bool)
			go func() { old.LameDuckShutdown(); close(stopped) }()
			last := uint64(0)
			for ended := false; !ended; {
				last++
				publish(last)
				select {
				case <-stopped:
					ended = true
				case <-time.After(time.Millisecond):
				}
			}
			resumed := events.Next(t, connection.EventResumed)
			if resumed.Deaf() > 0 {
				t.Errorf("deaf for %v:\n%s", resumed.Deaf(), events)
			}
			last++
			publish(last)
			seen := make(map[uint64]bool)
			for over := time.After(patience); !seen[last]; {
				select {
				case n := <-got:
					seen[n] = true
				case <-over:
					t.Fatalf("the last message does not arrive:\n%s", events)
				}
			}
			missed := 0
			for n := uint64(1); n <= last; n++ {
				if !seen[n] {
					missed++
				}
			}
			if missed > 0 {
				t.Errorf("%d of %d messages missed:\n%s", missed, last, events)
			}
		})
	}
}

// There is only one server, and it restarts.
func TestOnlyNodeRestarts(t *testing.T) {
	t.Parallel()
	where := netip.AddrPortFrom(address(t), freePort(t))
	node := natsserver.StartCluster(t, restarting(where, 3*time.Second))[0]
	way := newService(t, where.String())
	s, events := connectSubscriber(t, "nats://"+way.addr, subscriber.Config{})
	got := make(chan bool, 9)
	_, err := s.SubscribeFunc("n", func(*subscriber.Msg) { got <- true })
	testenv.Must(t, err)
	testenv.Must(t, s.Flush(withTimeout(t)))
	node.LameDuckShutdown()
	node.WaitForShutdown()
	node = natsserver.StartCluster(t, restarting(where, 3*time.Second))[0]
	events.Next(t, connection.EventResumed)
	p, _ := connectPublisher(t, node.ClientURL(), publisher.Config{})
	testenv.Must(t, p.Publish(context.Background(), "n", nil))
	select {
	case <-got:
	case <-time.After(patience):
		t.Errorf("no message from the new server:\n%s", events)
	}
}
