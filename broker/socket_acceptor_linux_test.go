package broker

import (
	"fmt"
	"net"
	"syscall"
	"testing"

	"vigil/broker/internal/service"
	"vigil/internal/testenv"
)

// Accepted sockets send at once, and the kernel buffers little unsent output. This also holds for
// clients that connect while the broker starts, as after a restart.
func TestOptionsOfAcceptedSockets(t *testing.T) {
	port := testenv.Port(t)
	early := &earlyClient{addr: fmt.Sprint("127.0.0.1:", port)}
	b := startTest(t, Config{Port: port, Participants: []Participant{early}})
	defer early.Close()
	if err := readUntil(early, "\r\n"); err != nil {
		t.Fatal(err)
	}
	for when, conn := range map[string]net.Conn{"before the start": early, "after the start": rawConn(t, b)} {
		c := b.clientOf(conn)
		for _, option := range []struct {
			name       string
			code, want int
		}{
			{"TCP_NODELAY", syscall.TCP_NODELAY, 1},
			{"TCP_NOTSENT_LOWAT", 25 /* TCP_NOTSENT_LOWAT */, 256 << 10},
		} {
			var got int
			var err error
			c.socket.Unwrapped().Control(func(fd int) { got, err = syscall.GetsockoptInt(fd, syscall.IPPROTO_TCP, option.code) })
			if err != nil || got != option.want {
				t.Errorf("client connected %s: %s is %d, %v, want %d", when, option.name, got, err, option.want)
			}
		}
	}
}

// earlyClient is a participant that connects to the broker before the broker accepts connections.
type earlyClient struct {
	net.Conn
	addr string
}

func (c *earlyClient) Join(service.Access) (err error) {
	c.Conn, err = net.Dial("tcp", c.addr)
	return err
}

func (c *earlyClient) Leave() {}

// The acceptor returns the same addresses as package net.
func TestAddressOfAcceptedSockets(t *testing.T) {
	// A client dials only where the broker listens. At another address, the same port may belong to another program.
	for _, tc := range []struct{ listen, dial string }{
		{"127.0.0.1", "127.0.0.1"},
		{"::1", "::1"},
		{"::", "127.0.0.1"},
		{"::", "::1"},
	} {
		t.Run(tc.dial+" to "+tc.listen, func(t *testing.T) {
			needAddress(t, tc.listen)
			needAddress(t, tc.dial)
			b := startTest(t, Config{Host: tc.listen})
			if b.acceptor == nil {
				t.Fatal("the broker has no acceptor")
			}
			conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.ParseIP(tc.dial), Port: b.Addr().(*net.TCPAddr).Port})
			testenv.Must(t, err)
			defer conn.Close()
			testenv.Must(t, readUntil(conn, "\r\n"))
			if b.clientOf(conn) == nil {
				t.Errorf("no client has the address %v", conn.LocalAddr())
			}
		})
	}
}

// needAddress skips the test if this machine cannot listen at the address.
func needAddress(t *testing.T, ip string) {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		t.Skip(err)
	}
	l.Close()
}
