package client

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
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
func TestNameMovesDuringTheDial(t *testing.T) {
	for name, tc := range map[string]struct {
		last       int32
		keepTrying bool
		usesFirst  bool
	}{
		"one move":                       {last: 2, keepTrying: true},
		"another address in each answer": {last: 255, keepTrying: true},
		"the same with a single attempt": {last: 255, usesFirst: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.peer.start()
				defer r.peer.stop()
				cl := newClient([]server{{address: "nats.test:4222"}}, Config{KeepTrying: tc.keepTrying}.withDefaults())
				defer cl.finishClosing()
				cl.dialer.dns.NameServer = &changingName{last: tc.last}
				cl.dialer.connect = func(ctx context.Context, _ string, _ *dialSockets) (net.Conn, error) {
					if err := pause(ctx, 1500*time.Millisecond); err != nil {
						return nil, err
					}
					return r.net.DialContext(ctx, "tcp", address)
				}

				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // enough for two dials
				defer cancel()
				c, err := cl.connectFirst(ctx)
				testenv.Must(t, err)
				defer c.dismiss()

				if usesFirst := c.login.address == "192.0.2.1:4222"; usesFirst != tc.usesFirst {
					t.Errorf("the client has logged in at %s", c.login.address)
				}
				if ops := r.peer.conn(0).told(); len(ops) > 0 && !tc.usesFirst {
					t.Errorf("the server at the first address has got %q", ops)
				}
			})
		})
	}
}
