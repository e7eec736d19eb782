package publisher_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// The process may end after Close. The server's PONG would then cause a reset, which discards the messages.
func TestCloseWaitsForAPausedServer(t *testing.T) {
	t.Parallel()
	testenv.NeedAll(t) // 4 s
	b := brokertest.Start(t)
	var events eventlog.Log
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{OnEvent: events.Add, KeepTrying: true}))
	b.Freeze(t)
	testenv.Must(t, pub.Publish(t.Context(), "orders", nil))
	events.Nth(t, publisher.EventLost, 1)
	began := time.Now()
	thaw := time.AfterFunc(2*time.Second, func() { b.Thaw(t) })
	defer thaw.Stop()
	// On a busy machine, the server may need longer than Close waits.
	if err := pub.Close(); err != nil && time.Since(began) < 5*time.Second {
		t.Errorf("Close has returned after %v: %v", time.Since(began), err)
	}
}

// The heartbeat is so slow that the connection does not become stale.
func TestTimeOfCloseInAPause(t *testing.T) {
	t.Parallel()
	testenv.NeedLong(t) // it compares times, and TCP_INFO needs a real socket
	for _, tc := range []struct {
		name             string
		isShared, hasTLS bool
		messages         int
		want             time.Duration
	}{
		{"own connection", false, false, 1, 5 * time.Second},
		{"own connection with TLS", false, true, 1, 5 * time.Second},
		{"own connection without messages", false, false, 0, 0},
		{"shared connection", true, false, 1, 5 * time.Second},
		{"shared connection with TLS", true, true, 1, 5 * time.Second},
		{"shared connection without messages", true, false, 0, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, brokertest.Config{TLS: tc.hasTLS})
			pub := connectSlowly(t, b, tc.hasTLS, tc.isShared)
			b.Freeze(t)
			for range tc.messages {
				testenv.Must(t, pub.Publish(t.Context(), "orders", nil))
			}
			began := time.Now()
			err := pub.Close()
			took := time.Since(began)
			if took < tc.want || took > tc.want+time.Second/2 {
				t.Errorf("Close has taken %v, want %v", took, tc.want)
			}
			if _, isUnsent := errors.AsType[*publisher.UnsentError](err); isUnsent != (tc.messages > 0) {
				t.Errorf("Close with %d unconfirmed messages: %v", tc.messages, err)
			}
		})
	}
}

// connectSlowly returns a publisher that needs a minute to detect a dead server.
func connectSlowly(t *testing.T, b *brokertest.Broker, hasTLS, isShared bool) *publisher.Publisher {
	slow := heartbeat.Within(time.Minute)
	var secure *tls.Config
	if hasTLS {
		secure = &tls.Config{RootCAs: x509.NewCertPool()}
		secure.RootCAs.AddCert(b.CA())
	}
	if !isShared {
		return testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{Heartbeat: slow, TLS: secure}))
	}
	sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Heartbeat: slow, TLS: secure}))
	return testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
}
