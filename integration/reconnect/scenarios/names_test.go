//go:build slow

package scenarios_test

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"
)

// names is the DNS server of this process, on a loopback address. The domain is reserved for tests (RFC 2606), so no
// other server has its names.
var names nameServer

const domain = ".field.test"

// nameServer answers queries for the names that tests add.
type nameServer struct {
	pc     net.PacketConn
	before *net.Resolver
	wg     sync.WaitGroup

	mu    sync.Mutex
	zones map[string]zone // guarded by mu
}

// zone has the data of a name.
type zone struct {
	ips     []netip.Addr
	wait    <-chan struct{} // answers are sent when it is closed; nil means at once
	only    uint16          // the query type for which wait applies; 0 means all
	onQuery func()          // called before each answer, unless it is nil
	code    byte            // the response code; 0 is no error
}

// The response codes SERVFAIL, NXDOMAIN and REFUSED.
const (
	servFail = 2
	notFound = 3
	refused  = 5
)

// The query types A and AAAA.
const (
	ipv4 = 1
	ipv6 = 28
)

// start starts the DNS server, and makes this process use it.
func (s *nameServer) start() (err error) {
	if s.pc, err = net.ListenPacket("udp", "127.0.0.1:0"); err != nil {
		return err
	}
	s.zones = make(map[string]zone)
	s.before = net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "udp", s.pc.LocalAddr().String())
		if err != nil {
			return nil, err
		}
		return resolverConn{conn.(*net.UDPConn), s}, nil
	}}
	// Ends with stop, which waits.
	s.wg.Go(s.serve)
	return nil
}

// resolverConn is the resolver's socket for one query.
type resolverConn struct {
	*net.UDPConn
	server *nameServer
}

// Write sends a query. If the server delays only the answers of this type, Write extends the resolver's timeout.
// Otherwise, the resolver would return the addresses of the other type after ten seconds, and a client that waits for
// both answers would connect, too.
func (c resolverConn) Write(query []byte) (int, error) {
	name, end := question(query)
	c.server.mu.Lock()
	z := c.server.zones[name]
	c.server.mu.Unlock()
	if z.only == kindOf(query[:end]) {
		_ = c.SetDeadline(time.Now().Add(patience)) // if the socket is closed, Write fails, too
	}
	return c.UDPConn.Write(query)
}

func (s *nameServer) stop() {
	net.DefaultResolver = s.before
	// An empty packet ends serve after all queries that have arrived. A resolver waits five seconds for an answer, even
	// if its caller has returned.
	_, _ = s.pc.WriteTo(nil, s.pc.LocalAddr())
	s.wg.Wait()
	s.pc.Close()
}

func (s *nameServer) serve() {
	buf := make([]byte, 1500)
	for {
		n, from, err := s.pc.ReadFrom(buf)
		if err != nil || n == 0 {
			return
		}
		query := append([]byte(nil), buf[:n]...)
		name, end := question(query)
		s.mu.Lock()
		z, ok := s.zones[name]
		s.mu.Unlock()
		if z.onQuery != nil {
			z.onQuery()
		}
		if !ok {
			z.code = notFound
		}
		answer := reply(query[:end], z.ips, z.code)
		if z.wait == nil || z.only != 0 && z.only != kindOf(query[:end]) {
			_, _ = s.pc.WriteTo(answer, from)
			continue
		}
		// Ends with the test that delays the answer.
		s.wg.Go(func() {
			<-z.wait
			_, _ = s.pc.WriteTo(answer, from)
		})
	}
}

// question returns the name in a query, and the offset after the question (RFC 1035, 4.1).
func question(query []byte) (name string, end int) {
	at := 12
	var labels []string
	for query[at] != 0 {
		labels = append(labels, string(query[at+1:at+1+int(query[at])]))
		at += 1 + int(query[at])
	}
	return strings.ToLower(strings.Join(labels, ".")), at + 5
}

// kindOf returns the type of a query.
func kindOf(question []byte) uint16 { return binary.BigEndian.Uint16(question[len(question)-4:]) }

// reply answers a query with the addresses of its type, in their order.
func reply(question []byte, ips []netip.Addr, code byte) []byte {
	kind := kindOf(question)
	r := append([]byte(nil), question...)
	copy(r[2:], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0})
	r[3] |= code
	for _, ip := range ips {
		if ip.Is4() != (kind == ipv4) || kind != ipv4 && kind != ipv6 {
			continue
		}
		r[7]++
		r = append(r, 0xc0, 12, 0, byte(kind), 0, 1, 0, 0, 0, 0, 0, byte(ip.BitLen()/8))
		r = append(r, ip.AsSlice()...)
	}
	return r
}

// name adds a name with these addresses, in this order.
func (s *nameServer) name(t *testing.T, label string, ips ...netip.Addr) (name string) {
	t.Helper()
	name = label + domain
	s.set(name, zone{ips: ips})
	return name
}

// hold adds a name whose answers are delayed until the test ends, or until release is called.
func (s *nameServer) hold(t *testing.T, name string, ips ...netip.Addr) (release func()) {
	wait := make(chan struct{})
	release = sync.OnceFunc(func() { close(wait) })
	t.Cleanup(release)
	s.set(name, zone{ips: ips, wait: wait})
	return release
}

func (s *nameServer) set(name string, z zone) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.zones[name] = z
}
