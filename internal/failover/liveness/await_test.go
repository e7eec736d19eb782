package liveness

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
)

// Data arrives just when another server has answered, and the client reads it only at the next check.
func TestUnreadDataKeepsTheConnection(t *testing.T) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	client := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
	defer client.Close()
	server := testenv.MustGet[net.Conn](t)(l.Accept())
	defer server.Close()
	socket := NewSocket(client, Suspended)
	if !socket.TCP().Known {
		t.Skip("UNSUPPORTED: the kernel has no TCP_INFO")
	}
	loss := &connection.Loss{Cause: connection.CauseFrozen, At: time.Now()}
	loss.Evidence.LastHeard = loss.At
	testenv.MustGet[int](t)(server.Write([]byte("PONG\r\n")))
	testenv.Eventually(t, "the data", func() bool { return socket.TCP().Unread > 0 })
	tcp := socket.TCP()
	tcp.SinceData = min(tcp.SinceData, maxReadDelay/2) // this test may have been paused
	if socket.IsAlive(loss, tcp, time.Now()) {
		t.Error("data counts before it is read")
	}
	if !socket.IsRecovering(loss, tcp, time.Now()) {
		t.Error("the connection is closed, although data has arrived")
	}
	testenv.Eventually(t, "readable data", func() bool { return IsReadable(client) })
	testenv.MustGet[int](t)(client.Read(make([]byte, 16)))
	if IsReadable(client) {
		t.Error("an empty socket is readable")
	}
}

// After a cut, the PING waits behind an upload, so nothing arrives.
func TestUploadKeepsTheConnection(t *testing.T) {
	now := time.Now()
	loss := &connection.Loss{Cause: connection.CauseHostGone, At: now.Add(-5 * time.Second)}
	loss.Evidence.LastHeard = now
	loss.TCP.Acked = 100
	for name, tc := range map[string]struct {
		tcp  connection.TCPEvidence
		want bool
	}{
		"data is in flight":        {connection.TCPEvidence{Acked: 200, Unacked: 1}, true},
		"data is only unsent":      {connection.TCPEvidence{Acked: 200, Unsent: 1}, true},
		"no progress since a loss": {connection.TCPEvidence{Acked: 100, Unacked: 1}, false},
		"the upload has ended":     {connection.TCPEvidence{Acked: 200}, false},
		"a paused server is full":  {connection.TCPEvidence{Acked: 200, Unsent: 1, ZeroWindow: true}, false},
		"the network is cut again": {connection.TCPEvidence{Acked: 200, Unacked: 1, SinceAck: MaxAckGap}, false},
	} {
		tc.tcp.Known = true
		tc.tcp.SinceData = time.Minute
		if got := (&Socket{base: now}).IsRecovering(loss, tc.tcp, now); got != tc.want {
			t.Errorf("%s: IsRecovering is %v", name, got)
		}
	}
	loss.Cause = connection.CauseFrozen
	steady := connection.TCPEvidence{Known: true, SinceData: time.Minute, Acked: 200, Unacked: 1}
	if (&Socket{base: now}).IsRecovering(loss, steady, now) {
		t.Error("a steady flow keeps a paused server")
	}
	loss.Cause = connection.CauseStalled
	if (&Socket{base: now}).IsRecovering(loss, steady, now) {
		t.Error("a steady flow keeps a connection that receives nothing")
	}
}

// Without TCP_INFO, data that was in the socket at the loss is no sign of life, however late it is read.
func TestOldDataIsNoSignOfLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		socket := NewSocket(client, Suspended)
		loss := &connection.Loss{Cause: connection.CauseStale, At: time.Now()}
		loss.Evidence.LastHeard = loss.At
		var isAlive atomic.Bool
		w := &Watcher{Socket: socket}
		go func() { isAlive.Store(w.AwaitRecovery(loss, t.Context().Done(), nil)) }()
		go func() {
			_, _ = server.Write([]byte("old"))
			time.Sleep(time.Second)
			_, _ = server.Write([]byte("new"))
		}()
		time.Sleep(time.Minute)
		for _, want := range []bool{false, true} {
			testenv.MustGet[int](t)(socket.Read(make([]byte, 3)))
			synctest.Wait()
			if isAlive.Load() != want {
				t.Fatalf("alive: %v, want %v", !want, want)
			}
		}
	})
}
