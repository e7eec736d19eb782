package broker

import (
	"net"
	"syscall"
	"testing"

	"vigil/broker/internal/service"
)

// Accepted sockets send at once, and the kernel buffers little unsent output. This also holds for
// clients that connect while the broker starts, as after a restart.
func TestOptionsOfAcceptedSockets(t *testing.T) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	free.Close()
	early := &earlyClient{addr: free.Addr().String()}
	b := startTest(t, Config{Port: free.Addr().(*net.TCPAddr).Port, Participants: []Participant{early}})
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
	for _, host := range []string{"127.0.0.1", "::1", "::"} {
		t.Run(host, func(t *testing.T) {
			if l, err := net.Listen("tcp", net.JoinHostPort(host, "0")); err != nil {
				t.Skip(err)
			} else {
				l.Close()
			}
			b := startTest(t, Config{Host: host})
			if b.acceptor == nil {
				t.Fatal("the broker has no acceptor")
			}
			for _, ip := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback} {
				conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: ip, Port: b.Addr().(*net.TCPAddr).Port})
				if err != nil {
					continue // the broker listens on the other address
				}
				defer conn.Close()
				if err := readUntil(conn, "\r\n"); err != nil {
					t.Fatal(err)
				}
				if b.clientOf(conn) == nil {
					t.Errorf("no client has the address %v", conn.LocalAddr())
				}
			}
		})
	}
}
