package guard_test

import (
	"net"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
)

// kitDialer reaches a server of the test kit without a socket.
type kitDialer struct{ *brokertest.Broker }

func (d kitDialer) Dial(string, string) (net.Conn, error) { return d.InProcessConn() }

// A NAT forgets the connection of a queue group's member. Only nats-server still sends it a share.
func TestForgottenMember(t *testing.T) {
	check := func(t *testing.T, b *brokertest.Broker, wantRisk bool) {
		nc, r := connect(t, "nats://127.0.0.1:4222", nats.SetCustomDialer(kitDialer{b}))
		testenv.MustGet[*nats.Subscription](t)(nc.QueueSubscribeSync("jobs", "workers"))
		testenv.Must(t, nc.Flush())
		id := testenv.MustGet[uint64](t)(nc.GetClientID())
		b.Conn(id).BlackHole(t, brokertest.Both)
		if e := r.awaitGap(); e.QueueGroupsAtRisk != wantRisk {
			t.Errorf("QueueGroupsAtRisk is %t: %v", e.QueueGroupsAtRisk, e)
		}
	}
	runInVirtualTime(t, "nats-server", func(t *testing.T) { check(t, natstest.Start(t), true) })
	runInVirtualTime(t, "Vigil", func(t *testing.T) { check(t, brokertest.Start(t), false) })
}
