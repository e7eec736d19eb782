package guard_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// opaqueDialer returns connections that have only the methods of net.Conn.
type opaqueDialer struct{ nats.CustomDialer }

func (d opaqueDialer) Dial(network, address string) (net.Conn, error) {
	c, err := d.CustomDialer.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return struct{ net.Conn }{c}, nil
}

// A connection in memory has neither a descriptor nor TCP_INFO.
func TestCloseCountsWithoutASocket(t *testing.T) {
	for name, tt := range map[string]struct {
		hasTLS, isOpaque, crashes bool
		hasNoTimeout              bool
		flushed, unflushed        int
		wantCount                 int64
		mayWait                   bool
	}{
		"healthy":                  {unflushed: 3},
		"healthy, TLS, opaque":     {hasTLS: true, isOpaque: true, unflushed: 3},
		"healthy, opaque":          {isOpaque: true, unflushed: 3},
		"healthy, no timeout":      {hasNoTimeout: true, unflushed: 3},
		"healthy, TLS, no timeout": {hasTLS: true, hasNoTimeout: true, unflushed: 3, wantCount: 3},
		"crash":                    {crashes: true, unflushed: 3, wantCount: 3, mayWait: true},
		"crash, opaque":            {crashes: true, isOpaque: true, unflushed: 3, wantCount: 3, mayWait: true},
		"crash after Flush":        {crashes: true, flushed: 5},
		"crash after Flush, TLS":   {crashes: true, hasTLS: true, flushed: 5},
		"messages after it, TLS":   {crashes: true, hasTLS: true, flushed: 5, unflushed: 3, wantCount: 3, mayWait: true},
	} {
		runInVirtualTime(t, name, func(t *testing.T) {
			network := new(memoryNetwork)
			b := network.start(t, natstest.Config{TLS: tt.hasTLS})
			options := []nats.Option{nats.SetCustomDialer(network)}
			if tt.isOpaque {
				options[0] = nats.SetCustomDialer(opaqueDialer{network})
			}
			if tt.hasNoTimeout {
				options = append(options, nats.FlusherTimeout(0))
			}
			if tt.hasTLS {
				roots := x509.NewCertPool()
				roots.AddCert(b.CA())
				options = append(options, nats.Secure(&tls.Config{RootCAs: roots}))
			}
			nc, r := connectWith(t, b.URL(), guard.Config{Heartbeat: never}, options...)
			r.await(connection.EventConnected, 1)
			publish(t, nc, 1, tt.flushed)
			synctest.Wait()
			testenv.Must(t, nc.Flush())
			synctest.Wait()
			if tt.crashes {
				b.Crash(t)
			}
			publish(t, nc, 1, tt.unflushed)

			began := time.Now()
			nc.Close()
			if took := time.Since(began); took > 0 && !tt.mayWait {
				t.Errorf("Close took %v", took)
			}
			if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != tt.wantCount {
				t.Errorf("%v, want %d unconfirmed messages", e, tt.wantCount)
			}
		})
	}
}

func TestFailedFlushConfirmsNothing(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"timed out": time.Millisecond, "ended by Close": time.Hour} {
		runInVirtualTime(t, name, func(t *testing.T) {
			network := new(memoryNetwork)
			b := network.start(t)
			nc, r := connectWith(t, b.URL(), guard.Config{Heartbeat: never}, nats.SetCustomDialer(network))
			r.await(connection.EventConnected, 1)
			b.Crash(t)
			publish(t, nc, 1, 3)
			go nc.FlushTimeout(timeout)
			time.Sleep(time.Second)
			nc.Close()
			if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 3 {
				t.Errorf("%v, want 3 unconfirmed messages", e)
			}
		})
	}
}

// With TLS, nats.go's reader ends at the server's alert, and never reads the FIN.
func TestCloseEndsWithTheServersTLS(t *testing.T) {
	runInVirtualTime(t, "without a PONG", func(t *testing.T) {
		ca := pki.New(t)
		own, peer := net.Pipe()
		go func() {
			c := tls.Server(peer, ca.Server("127.0.0.1"))
			defer c.Close()
			fmt.Fprint(c, `INFO {"tls_required":true,"max_payload":1024}`+"\r\n")
			lines := bufio.NewScanner(c)
			for lines.Scan() && !strings.HasPrefix(lines.Text(), "PUB") {
				if lines.Text() == "PING" {
					fmt.Fprint(c, "PONG\r\n")
				}
			}
			_, _ = io.Copy(io.Discard, c)
		}()
		nc, r := connectWith(t, "tls://127.0.0.1", guard.Config{Heartbeat: never},
			nats.SetCustomDialer(pipeDialer{own}), nats.Secure(ca.Client()), nats.TLSHandshakeFirst())
		synctest.Wait()
		publish(t, nc, 1, 3)
		began := time.Now()
		nc.Close()
		if took := time.Since(began); took > 0 {
			t.Errorf("Close took %v", took)
		}
		if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 3 {
			t.Errorf("%v, want 3 unconfirmed messages", e)
		}
	})
}

type pipeDialer struct{ conn net.Conn }

func (d pipeDialer) Dial(string, string) (net.Conn, error) { return d.conn, nil }
