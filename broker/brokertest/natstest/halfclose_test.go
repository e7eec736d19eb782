//go:build slow

package natstest_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

// A client that half-closes gets the answers to all its input, and then a FIN without a delay.
func TestHalfClose(t *testing.T) {
	for name, start := range map[string]func(*testing.T, brokertest.Config) *brokertest.Broker{
		"vigil": func(t *testing.T, cfg brokertest.Config) *brokertest.Broker { return brokertest.Start(t, cfg) },
		"nats-server": func(t *testing.T, cfg brokertest.Config) *brokertest.Broker {
			return natstest.Start(t, natstest.Config{Config: cfg})
		},
	} {
		for _, ending := range []string{"FIN", "FIN below TLS", "close_notify"} {
			t.Run(fmt.Sprintf("%s, %s", name, ending), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkHalfClose(t, start(t, brokertest.Config{TLS: ending != "FIN"}), ending) })
			})
		}
	}
}

func checkHalfClose(t *testing.T, b *brokertest.Broker, ending string) {
	conn, err := b.InProcessConn()
	testenv.Must(t, err)
	defer conn.Close()
	c := rawconn.New(conn)
	c.Exchange(t, "", "INFO")
	if ending != "FIN" {
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		c = rawconn.New(tls.Client(conn, &tls.Config{RootCAs: roots, ServerName: "localhost"}))
	}
	if ending == "close_notify" {
		conn = c.Conn
	}
	c.Exchange(t, "CONNECT {\"verbose\":false}\r\nSUB a 1\r\nPING\r\n", "PONG")

	const messages = 2000
	begun := time.Now()
	testenv.Must(t, c.Send(strings.Repeat("PUB a 2\r\nhi\r\n", messages)+"PING\r\n"))
	testenv.Must(t, conn.(interface{ CloseWrite() error }).CloseWrite())
	got, err := io.ReadAll(c.In)
	if want := strings.Repeat("MSG a 1 2\r\nhi\r\n", messages) + "PONG\r\n"; string(got) != want || err != nil {
		t.Errorf("got %d of %d bytes, error %v", len(got), len(want), err)
	}
	if took := time.Since(begun); took > 0 {
		t.Errorf("the FIN came after %v", took)
	}
}
