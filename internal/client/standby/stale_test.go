package standby

import (
	"context"
	"net"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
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
	socket := &liveness.Socket{Conn: client, Activity: liveness.NewActivity(time.Now())}
	if !liveness.TCPInfo(client, socket.Activity).Known {
		t.Skip("UNSUPPORTED: the kernel has no TCP_INFO")
	}
	loss := &connection.Loss{Cause: connection.CauseFrozen, At: time.Now()}
	loss.Evidence.LastHeard = loss.At
	var hasCandidate, hasWritten bool
	stale := Stale{
		Socket: socket, Loss: loss, Server: liveness.ServerID{ID: "old"},
		Search: Search{
			Targets: func(context.Context) []Target { return []Target{{}} },
			Begin:   func(Target) time.Duration { return testenv.Patience },
			Try: func(context.Context, Target) (*Candidate, error) {
				return &Candidate{ID: liveness.ServerID{ID: "new"}, Answered: time.Now()}, nil
			},
		},
		OnCandidate: func(*Candidate) { hasCandidate = true },
		OnCheck: func(connection.TCPEvidence) bool {
			switch {
			case hasWritten:
				testenv.MustGet[int](t)(socket.Read(make([]byte, 1)))
			case hasCandidate:
				hasWritten = true
				testenv.MustGet[int](t)(server.Write([]byte("PONG\r\n")))
				testenv.Eventually(t, "the data", func() bool { return liveness.TCPInfo(client, socket.Activity).Unread > 0 })
			}
			return true
		},
	}
	if !stale.Await() {
		t.Error("the connection is closed, although data has arrived")
	}
}
