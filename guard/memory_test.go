package guard_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
)

// Tests in virtual time must not be parallel, because all connections of nats.go share their timers.
//
// A test needs real time if it has a cluster, or needs the kernel's TCP data. It also does if
// nats.go waits for INFO or for a blocked write. nats.go holds its lock then, and virtual time
// stops while a goroutine waits for a lock.

// runInVirtualTime runs a subtest in a synctest bubble.
func runInVirtualTime(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// memoryNetwork is a program's own dialer, for servers without sockets. Start all servers before
// the first dial.
type memoryNetwork struct{ servers []memoryServer }

// memoryServer has an address of its own. In a bubble, all Brokers have the same URL.
type memoryServer struct {
	*brokertest.Broker
	url string
}

func (s memoryServer) URL() string { return s.url }

// start starts a nats-server. It gets an IP address, because nats.go would look up a name.
func (n *memoryNetwork) start(t *testing.T, cfg ...natstest.Config) memoryServer {
	t.Helper()
	s := memoryServer{
		Broker: natstest.Start(t, cfg...),
		url:    fmt.Sprintf("nats://127.0.0.%d:4222", len(n.servers)+1),
	}
	n.servers = append(n.servers, s)
	return s
}

func (n *memoryNetwork) Dial(_, address string) (net.Conn, error) {
	for _, s := range n.servers {
		if strings.HasSuffix(s.url, address) {
			return s.InProcessConn()
		}
	}
	return nil, fmt.Errorf("the test has no server at %s", address)
}

// startInMemory starts a single server. Clients reach it only with the option dialer.
func startInMemory(t *testing.T, cfg ...natstest.Config) (s memoryServer, dialer nats.Option) {
	t.Helper()
	network := new(memoryNetwork)
	return network.start(t, cfg...), nats.SetCustomDialer(network)
}
