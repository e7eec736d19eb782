package doctorcmd

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/auth"
	"vigil/broker/brokertest"
	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestSlowConfirmationIsUnknown(t *testing.T) {
	err := connectFailure(t.Context(), context.DeadlineExceeded, 5*time.Second)
	if e, ok := errors.AsType[*cli.StatusError](err); !ok || e.Status != output.StatusUnknown || !strings.Contains(e.Err.Error(), "--timeout") {
		t.Errorf("got %#v", err)
	}
}

// The first server has a short answer. The answer of the second one takes 2 s on the link.
func TestAskWaitsForAnArrivingAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		servers, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial})
		testenv.Must(t, err)
		defer servers.Close()
		_, err = servers.SubscribeFunc("servers.PING.CONNZ", func(m *subscriber.Msg) {
			_ = m.Respond(t.Context(), []byte("{}"))
			_ = m.Respond(t.Context(), make([]byte, 200_000))
		})
		testenv.Must(t, err)
		testenv.Must(t, servers.Flush(t.Context()))
		pub, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{Name: "doctor", Dial: b.Dial})
		testenv.Must(t, err)
		defer pub.Close()
		b.Client("doctor").SlowReader(t, 100_000)

		src := sources{flags: &doctorFlags{timeout: 5 * time.Second}, pub: pub}
		answers, err := src.ask(t.Context(), doctor.Message{Subject: "servers.PING.CONNZ"})
		if err != nil || len(answers) != 2 {
			t.Errorf("got %d answers and the error %v, want 2 answers", len(answers), err)
		}
	})
}

func TestMonitoringByAddressWithOwnCA(t *testing.T) {
	ca := pki.New(t)
	for name, isValid := range map[string]bool{"127.0.0.1": true, "other.test": false} {
		s := httptest.NewUnstartedServer(http.NotFoundHandler())
		s.TLS, s.Config.ErrorLog = ca.Server(name), log.New(io.Discard, "", 0)
		s.StartTLS()
		defer s.Close()
		transport := newTransport()
		transport.TLSClientConfig = testenv.MustGet[*tls.Config](t)(auth.TLS(auth.TLSFiles{CAs: []string{ca.WriteCA()}}))
		response, err := (&http.Client{Transport: transport}).Get(s.URL)
		if err == nil {
			response.Body.Close()
		}
		if (err == nil) != isValid {
			t.Errorf("with a certificate for %s: %v", name, err)
		}
	}
}
