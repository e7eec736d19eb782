package guard_test

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/protocol/kitreport"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// startSilentKit returns the address of a server that sends one INFO. Its port for reports does not answer.
func startSilentKit(t *testing.T) string {
	listen := func() net.Listener {
		l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
		t.Cleanup(func() { l.Close() })
		return l
	}
	clients, reports := listen(), listen()
	portOf := func(a net.Addr) uint16 { return a.(*net.TCPAddr).AddrPort().Port() }
	// Ends with the listener, or when the client closes its connection.
	go func() {
		nc, err := clients.Accept()
		if err != nil {
			return
		}
		defer nc.Close()
		port := kitreport.Port{Number: portOf(reports.Addr()), Client: portOf(nc.RemoteAddr())}
		_, _ = nc.Write(port.AddTo([]byte(`INFO {"server_id":"A","proto":1,"max_payload":1024,"go":"go1"}` + "\r\n")))
		_, _ = io.Copy(io.Discard, nc)
	}()
	return clients.Addr().String()
}

func TestReportDoesNotProlongALogin(t *testing.T) {
	const (
		timeout       = 100 * time.Millisecond
		reportTimeout = 10 * time.Second // of package kitreport
	)
	guarded, err := nats.Connect(startServer(t, server.Options{}).ClientURL(), nats.Timeout(patience), guard.Option(guard.Config{}))
	testenv.Must(t, err)
	defer guarded.Close()
	guard.AwaitConn(t, guarded)
	for name, connect := range map[string]func(ctx context.Context, address string) error{
		"nats.Timeout": func(_ context.Context, address string) error {
			_, err := nats.Connect(address, nats.Timeout(timeout), guard.Option(guard.Config{}))
			return err
		},
		"trial login": func(ctx context.Context, address string) error { return guard.TryLogin(ctx, guarded, address) },
		"deadline of a client": func(ctx context.Context, address string) error {
			_, err := subscriber.Connect(ctx, address, subscriber.Config{})
			return err
		},
		"AttemptTimeout": func(_ context.Context, address string) error {
			_, err := subscriber.Connect(t.Context(), address, subscriber.Config{AttemptTimeout: timeout})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			address := startSilentKit(t)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			err := connect(ctx, address)
			if took := time.Since(began); err == nil || took >= reportTimeout {
				t.Errorf("got the error %v after %v, want one before the report's own timeout", err, took)
			}
		})
	}
}
