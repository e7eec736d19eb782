package guard_test

import (
	"crypto/tls"
	"crypto/x509"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/internal/testenv"
)

// Messages that are published after EventLost arrive once and in order, and no call waits.
func TestPowerLossWithTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const held = 20
		b, dialer := startInMemory(t, natstest.Config{TLS: true})
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		nc, r := connect(t, b.URL(), dialer, nats.Secure(&tls.Config{RootCAs: roots}))
		sub := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync("orders"))
		time.Sleep(time.Second)
		b.Crash(t)
		lost := r.awaitNow(connection.EventLost)
		for i := range held {
			began := time.Now()
			testenv.Must(t, nc.Publish("orders", []byte(strconv.Itoa(i))))
			if waited := time.Since(began); waited != 0 {
				t.Errorf("Publish has waited %v", waited)
			}
			time.Sleep(time.Second)
		}
		b.Restart(t)
		r.awaitResumed(lost)
		testenv.Must(t, nc.Publish("orders", []byte(strconv.Itoa(held))))
		for i := range held + 1 {
			msg := testenv.MustGet[*nats.Msg](t)(sub.NextMsg(patience))
			if string(msg.Data) != strconv.Itoa(i) {
				t.Fatalf("got message %s, want %d", msg.Data, i)
			}
		}
	})
}
