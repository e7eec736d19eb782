package client

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// shrinkWindow gives new connections a small read buffer. After the handshake, that would be too late: the kernel would drop
// segments that fit the announced window, and TCP's repeats would hide that the window is closed.
func (p *tcpPeer) shrinkWindow(t *testing.T) {
	socket := testenv.MustGet[syscall.RawConn](t)(p.l.(*net.TCPListener).SyscallConn())
	var err error
	testenv.Must(t, socket.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4<<10)
	}))
	testenv.Must(t, err)
}

// TestCausesOnRealSockets checks the causes with the kernel's data for real sockets. The lab tests dropped packets.
func TestCausesOnRealSockets(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name    string
		reads   bool
		publish bool
		want    connection.Cause
		text    string
	}{
		{"frozen", true, false, connection.CauseFrozen, "stale connection, server process hangs (last data "},
		{"frozen while we publish", true, true, connection.CauseFrozen, "stale connection, server process hangs"},
		{"not reading", false, true, connection.CauseNotReading, "stale connection, server does not read (TCP zero window) (last data "},
		{"frozen, TLS", true, false, connection.CauseFrozen, "stale connection, server process hangs"},
		{"frozen while we publish, TLS", true, true, connection.CauseFrozen, "stale connection, server process hangs"},
		{"not reading, TLS", false, true, connection.CauseNotReading, "stale connection, server does not read (TCP zero window) (last data "},
	} {
		if testenv.IsLikeGVisor() {
			tc.want, tc.text = connection.CauseStale, "stale connection, server does not answer (last data "
		}
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var under, trust *tls.Config
			if strings.HasSuffix(tc.name, "TLS") {
				ca := pki.New(t)
				under, trust = ca.Server("127.0.0.1"), ca.Client()
			}
			p := newTCPPeer(t, tc.reads, under)
			if !tc.reads {
				p.shrinkWindow(t)
			}
			events := make(chan connection.Event, 1000)
			cl, err := Connect(t.Context(), p.url(), Config{
				TLS:       trust,
				Heartbeat: heartbeat.Within(time.Second),
				OnEvent:   func(e connection.Event) { events <- e },
			})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			close(p.deaf)
			ctx, cancel := context.WithCancel(t.Context())
			var publisher sync.WaitGroup
			if tc.publish {
				publisher.Go(func() {
					for cl.Publish(ctx, "s", "", nil, make([]byte, 1000)) == nil {
					}
				})
			}
			lost := waitFor(t, events, connection.EventLost)
			cancel()
			publisher.Wait()
			if lost.Loss.Cause != tc.want ||
				!strings.HasPrefix(lost.Loss.Error(), tc.text) {
				t.Errorf("loss %v with %+v, want %v", lost.Loss, lost.Loss.TCP, tc.want)
			}
			seen, bound := lost.Loss.Evidence, heartbeat.Within(time.Second).Bound()
			if seen.Silence < bound {
				t.Errorf("verdict after %v, before the bound of %v", seen.Silence, bound)
			}
		})
	}
}
