package liveness

import (
	"net"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/testsupport/testenv"
)

// Data arrives just when another server has answered, and the client reads it only at the next check.
func TestUnreadDataKeepsTheConnection(t *testing.T) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	client := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
	defer client.Close()
	server := testenv.MustGet[net.Conn](t)(l.Accept())
	defer server.Close()
	socket := &Socket{Conn: client, Activity: NewActivity(time.Now())}
	if !TCPInfo(client, socket.Activity).Known {
		t.Skip("UNSUPPORTED: the kernel has no TCP_INFO")
	}
	loss := &connection.Loss{Cause: connection.CauseFrozen, At: time.Now()}
	loss.Evidence.LastHeard = loss.At
	testenv.MustGet[int](t)(server.Write([]byte("PONG\r\n")))
	testenv.Eventually(t, "the data", func() bool { return TCPInfo(client, socket.Activity).Unread > 0 })
	tcp := TCPInfo(client, socket.Activity)
	tcp.SinceData = min(tcp.SinceData, maxReadDelay/2) // this test may have been paused
	if IsAlive(socket.Activity, loss, tcp, time.Now()) {
		t.Error("data counts before it is read")
	}
	if !IsRecovering(socket.Activity, loss, tcp, time.Now()) {
		t.Error("the connection is closed, although data has arrived")
	}
}
