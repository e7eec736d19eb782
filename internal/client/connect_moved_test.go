package client

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/virtualtime"
)

// changingName is a name server. Its answers are 192.0.2.1, 192.0.2.2 and so on, up to the address that ends with last.
type changingName struct {
	last    int32
	lookUps atomic.Int32
}

func (n *changingName) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	end := min(n.lookUps.Add(1), n.last)
	return []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(end)})}, nil
}

// Each address has a server, and each dial lasts longer than an answer of the name server is valid.
func TestConnectFollowsANameThatMovesDuringTheDial(t *testing.T) {
	for name, last := range map[string]int32{"one move": 2, "another address in each answer": 255} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.peer.start()
				defer r.peer.stop()
				cl := newClient([]server{{address: "nats.test:4222"}}, Config{}.withDefaults())
				defer cl.finishClosing()
				cl.dialer.dns.NameServer = &changingName{last: last}
				cl.dialer.connect = func(ctx context.Context, _ string, _ *dialSockets) (net.Conn, error) {
					if err := pause(ctx, 1500*time.Millisecond); err != nil {
						return nil, err
					}
					return r.net.DialContext(ctx, "tcp", address)
				}

				c, err := cl.connectFirst(t.Context())
				testenv.Must(t, err)
				defer c.dismiss()

				if c.login.address != "192.0.2.2:4222" {
					t.Errorf("the client has logged in at %s, want the second address", c.login.address)
				}
				if ops := r.peer.conn(0).told(); len(ops) > 0 {
					t.Errorf("the server at the first address has got %q", ops)
				}
			})
		})
	}
}
