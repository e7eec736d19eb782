package integration_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// A host vanishes under TLS. An idle subscriber, and a publisher whose socket is full, both detect it in time, with the
// cause from TCP. They reconnect with TLS.
func TestCrashUnderTLS(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue(rig.SecureName))
	h := rig.NewHost(t, fault.PacketsDropped, strings.Join([]string{rig.SecureBroker, cert, key}, "\n"))
	trust := &tls.Config{RootCAs: ca.Pool(), ServerName: rig.SecureName}
	idle := rig.Listen(t, h, subscriber.Config{TLS: trust})
	got := idle.Collect(t, "numbers", "")
	f := rig.StartFeed(t, h, publisher.Config{TLS: trust, AwayBuffer: 256 << 20}, "other", 10, 10_000)
	h.Vanish(t)
	lost := idle.Events.Await(t, 0, subscriber.EventLost)
	rig.CheckStale(t, "idle", lost)
	rig.CheckCause(t, "idle", lost, subscriber.CauseHostGone)
	t.Logf("idle: %v", lost.Event)
	lost = f.Events.Await(t, 0, subscriber.EventLost)
	rig.CheckCause(t, "feed", lost, rig.CausesOfFullSocket...)
	t.Logf("feed: %v", lost.Event)
	if queued := f.Status().Queued; queued.Bytes == 0 {
		t.Error("nothing is queued: the socket was not full")
	}
	h.ComeBack(t)
	idle.Events.Await(t, 0, subscriber.EventResumed)
	f.Events.Await(t, 0, subscriber.EventResumed)
	f.Finish(t)
	if version := idle.Status().TLS; version == "" {
		t.Error("it reconnected in plain text")
	}
	pub, err := publisher.Connect(t.Context(), h.URL(), publisher.Config{KeepTrying: true, TLS: trust})
	testenv.Must(t, err)
	defer func() { testenv.Must(t, pub.Close()) }()
	testenv.Must(t, pub.Publish(t.Context(), "numbers", []byte("7")))
	got.Await(t, 7)
}

// Also under TLS, the client distinguishes a stopped process from a vanished host.
func TestFrozenUnderTLS(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue(rig.SecureName))
	h := rig.NewHost(t, rig.OnLoopback, strings.Join([]string{rig.SecureBroker, cert, key}, "\n"))
	l := rig.Listen(t, h, subscriber.Config{TLS: &tls.Config{RootCAs: ca.Pool(), ServerName: rig.SecureName}})
	rig.Freeze(t, h)
	lost := l.Events.Await(t, 0, subscriber.EventLost)
	rig.CheckStale(t, "subscriber", lost)
	rig.CheckCause(t, "subscriber", lost, subscriber.CauseFrozen)
	testenv.Must(t, h.Proc.Thaw())
	l.Events.Await(t, 0, subscriber.EventResumed)
}
