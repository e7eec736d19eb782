//go:build slow

package conformance

import (
	"fmt"
	"net"
	"sync"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// rival is a running broker that is compared with the other one: Vigil's or nats-server.
type rival struct {
	name string // "vigil" or "stock"
	addr string
	// connected returns the number of connected clients. Clients that are not included have no
	// subscriptions left.
	connected func() int
	// reload loads another nats.conf. Only the brokers of TestLogins have it.
	reload func(t testing.TB, conf string)
	// These, if set, change the text that is sent to or received from the broker. Tests use them to
	// check that the comparison finds differences.
	alterSent, alterReceived func(string) string
}

// limits are a broker's limits with the names of nats-server's configuration.
type limits map[string]int

func (l limits) String() string { return fmt.Sprint(map[string]int(l)) } // sorted by key

// startVigil starts Vigil.
func startVigil(t testing.TB, l limits) *rival {
	t.Helper()
	b := start(t, vigilConfig(l))
	return &rival{name: "vigil", addr: b.Addr().String(), connected: b.NumClients}
}

func vigilConfig(l limits) broker.Config {
	return broker.Config{
		MaxConnections:   l["max_connections"],
		MaxPayload:       l["max_payload"],
		MaxSubscriptions: l["max_subscriptions"],
		MaxSubTokens:     l["max_sub_tokens"],
		MaxControlLine:   l["max_control_line"],
	}
}

// startStock starts nats-server.
func startStock(t testing.TB, l limits) *rival {
	t.Helper()
	srv := natsserver.Start(t, stock.Options{
		MaxConn:        l["max_connections"],
		MaxPayload:     int32(l["max_payload"]),
		MaxSubs:        l["max_subscriptions"],
		MaxSubTokens:   uint8(l["max_sub_tokens"]),
		MaxControlLine: int32(l["max_control_line"]),
	})
	return &rival{
		name: "stock", addr: srv.Addr().String(),
		// When a client is no longer counted in its account, its subscriptions are removed, too.
		connected: func() int { return srv.GlobalAccount().NumLocalConnections() },
	}
}

// dial connects to the broker.
func (r *rival) dial() (net.Conn, error) {
	conn, err := net.Dial("tcp", r.addr)
	if err != nil || r.alterSent == nil && r.alterReceived == nil {
		return conn, err
	}
	return &alteredConn{conn, r}, nil
}

// await waits until the broker has want connected clients.
func (r *rival) await(want int) error {
	if !testenv.Poll(func() bool { return r.connected() == want }) {
		return fmt.Errorf("%s serves %d clients, want %d", r.name, r.connected(), want)
	}
	return nil
}

// alteredConn is a connection that changes the text in both directions.
type alteredConn struct {
	net.Conn
	by *rival
}

func (c *alteredConn) Write(p []byte) (int, error) {
	text := string(p)
	if c.by.alterSent != nil {
		text = c.by.alterSent(text)
	}
	_, err := c.Conn.Write([]byte(text))
	return len(p), err
}

func (c *alteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:len(p)/2]) // the changed text may be longer
	if c.by.alterReceived != nil && n > 0 {
		n = copy(p, c.by.alterReceived(string(p[:n])))
	}
	return n, err
}

func (c *alteredConn) CloseWrite() error { return closeWrite(c.Conn) }

func closeWrite(conn net.Conn) error { return conn.(interface{ CloseWrite() error }).CloseWrite() }

// stable keeps running brokers without clients, so that a script need not start one.
type stable struct {
	t     testing.TB
	start func(t testing.TB, l limits) *rival

	mu   sync.Mutex
	idle map[string][]*rival // by limits
}

func newStable(t testing.TB, start func(t testing.TB, l limits) *rival) *stable {
	return &stable{t: t, start: start, idle: make(map[string][]*rival)}
}

// take returns a broker with these limits. The caller is its only user.
func (s *stable) take(l limits) *rival {
	key := l.String()
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.idle[key])
	if n == 0 {
		return s.start(s.t, l)
	}
	r := s.idle[key][n-1]
	s.idle[key] = s.idle[key][:n-1]
	return r
}

// giveBack makes a broker available again. It waits until all clients have disconnected.
func (s *stable) giveBack(l limits, r *rival) error {
	if err := r.await(0); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle[l.String()] = append(s.idle[l.String()], r)
	return nil
}
