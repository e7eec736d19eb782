package integration_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// secureBroker is the name of a nats-server that requires TLS. The files with its certificate and key follow, one a
// line.
const secureBroker = "nats-server under TLS"

// secureName is the name in the certificate.
const secureName = "broker.test"

// serveSecurely runs the process of a secureBroker until it is killed.
func serveSecurely(files []string, addr string) error {
	fault.ExitWithParent()
	cert, err := tls.LoadX509KeyPair(files[0], files[1])
	if err != nil {
		return err
	}
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return err
	}
	if port == 0 {
		port = server.RANDOM_PORT
	}
	s, err := natsserver.Run(&server.Options{Host: host, Port: port,
		TLS: true, TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}}})
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stdout, "nats://%s\n", s.Addr())
	s.WaitForShutdown()
	return nil
}

// trustFile returns the TLS configuration for clients of a secureBroker, from the file with its certificate.
func trustFile(cert string) (*tls.Config, error) {
	text, err := os.ReadFile(cert)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	return &tls.Config{RootCAs: pool, ServerName: secureName}, nil
}

// A host vanishes under TLS. An idle subscriber, and a publisher whose socket is full, both detect it in time, with the
// cause from TCP. They reconnect with TLS.
func TestCrashUnderTLS(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue(secureName))
	h := newHost(t, fault.PacketsDropped, strings.Join([]string{secureBroker, cert, key}, "\n"))
	trust := &tls.Config{RootCAs: ca.Pool(), ServerName: secureName}
	idle := listen(t, h, subscriber.Config{TLS: trust})
	got := idle.collect(t, "numbers", "")
	f := startFeed(t, h, publisher.Config{TLS: trust, AwayBuffer: 256 << 20}, "other", 10, 10_000)
	h.vanish(t)
	lost := idle.events.await(t, 0, subscriber.EventLost)
	checkStale(t, "idle", lost)
	checkCause(t, "idle", lost, subscriber.CauseHostGone)
	t.Logf("idle: %v", lost.Event)
	lost = f.events.await(t, 0, subscriber.EventLost)
	checkCause(t, "feed", lost, causesOfFullSocket...)
	t.Logf("feed: %v", lost.Event)
	if queued := f.Status().Queued; queued.Bytes == 0 {
		t.Error("nothing is queued: the socket was not full")
	}
	h.comeBack(t)
	idle.events.await(t, 0, subscriber.EventResumed)
	f.events.await(t, 0, subscriber.EventResumed)
	f.finish(t)
	if version := idle.Status().TLS; version == "" {
		t.Error("it reconnected in plain text")
	}
	pub, err := publisher.Connect(t.Context(), h.url(), publisher.Config{KeepTrying: true, TLS: trust})
	testenv.Must(t, err)
	defer func() { testenv.Must(t, pub.Close()) }()
	testenv.Must(t, pub.Publish(t.Context(), "numbers", []byte("7")))
	got.await(t, 7)
}

// Also under TLS, the client distinguishes a stopped process from a vanished host.
func TestFrozenUnderTLS(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue(secureName))
	h := newHost(t, onLoopback, strings.Join([]string{secureBroker, cert, key}, "\n"))
	l := listen(t, h, subscriber.Config{TLS: &tls.Config{RootCAs: ca.Pool(), ServerName: secureName}})
	freeze(t, h)
	lost := l.events.await(t, 0, subscriber.EventLost)
	checkStale(t, "subscriber", lost)
	checkCause(t, "subscriber", lost, subscriber.CauseFrozen)
	testenv.Must(t, h.proc.Thaw())
	l.events.await(t, 0, subscriber.EventResumed)
}
