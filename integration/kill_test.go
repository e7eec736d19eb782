package integration_test

import (
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// If a broker's process is killed, its kernel closes the sockets. The clients detect that at once, and continue when
// the broker is back at the same address.
func TestKill(t *testing.T) {
	t.Parallel()
	each(t, []fault.Mode{onLoopback}, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		l, idle := listen(t, h, subscriber.Config{}), listen(t, h, subscriber.Config{})
		got := l.collect(t, "numbers", "")
		f := startFeed(t, h, publisher.Config{}, "numbers", 1, 0)
		got.await(t, 100)

		h.kill()
		for who, d := range map[string]*eventLog{"subscriber": &l.events, "idle": &idle.events, "publisher": &f.events} {
			lost := d.await(t, 0, subscriber.EventLost)
			// A RST comes if the broker had unread data, or if the client sends more.
			checkCause(t, who, lost, subscriber.CauseClosed, subscriber.CauseReset)
		}
		h.start(t)
		l.events.await(t, 0, subscriber.EventResumed)
		idle.events.await(t, 0, subscriber.EventResumed)
		f.events.await(t, 0, subscriber.EventResumed)
		got.await(t, f.next()+100)
		total := f.finish(t)
		got.await(t, total-1)
		checkOrder(t, "subscriber", got)
		t.Logf("missed %d of %d numbers", checkMissed(t, "subscriber", got, f, l), total)
	})
}

// TCP keep-alive never detects a frozen broker: its kernel still acknowledges data, and even accepts new connections.
func TestFreeze(t *testing.T) {
	t.Parallel()
	cures := map[string]func(t *testing.T, h *host){
		"thaw":    func(t *testing.T, h *host) { testenv.Must(t, h.proc.Thaw()) },
		"restart": func(t *testing.T, h *host) { h.proc.Kill(); h.start(t) },
	}
	for name, cure := range cures {
		for _, broker := range lab.Brokers() {
			t.Run(name+"/"+broker, func(t *testing.T) {
				t.Parallel()
				testFreeze(t, newHost(t, onLoopback, broker), cure)
			})
		}
	}
}

func testFreeze(t *testing.T, h *host, cure func(*testing.T, *host)) {
	l, idle := listen(t, h, subscriber.Config{}), listen(t, h, subscriber.Config{})
	got := l.collect(t, "numbers", "")
	f := startFeed(t, h, publisher.Config{}, "numbers", 1, 0)
	got.await(t, 100)

	freeze(t, h)
	for who, d := range map[string]*eventLog{"subscriber": &l.events, "idle": &idle.events, "publisher": &f.events} {
		lost := d.await(t, 0, subscriber.EventLost)
		checkStale(t, who, lost)
		checkCause(t, who, lost, subscriber.CauseFrozen)
	}
	// The kernel accepts new connections, but the broker does not answer. An attempt to connect must end with a
	// timeout.
	tries := idle.events.awaitMatch(t, 0, subscriber.EventRetrying, func(e eventlog.Entry) bool { return e.Err != nil })
	if loss, ok := tries.Err.(*subscriber.Loss); !ok || loss.Cause != subscriber.CauseTimeout {
		t.Errorf("the attempt at a frozen broker ended with %v, want a timeout", tries.Err)
	}
	cure(t, h)
	l.events.await(t, 0, subscriber.EventResumed)
	idle.events.await(t, 0, subscriber.EventResumed)
	f.events.await(t, 0, subscriber.EventResumed)
	got.await(t, f.next()+100)
	total := f.finish(t)
	got.await(t, total-1)
	// The order is not checked: a broker that continues handles the unconfirmed messages at the same time as those on
	// the new connection.
	t.Logf("missed %d of %d numbers", checkMissed(t, "subscriber", got, f, l), total)
}

// freeze stops the broker's process, if the platform supports that.
func freeze(t *testing.T, h *host) {
	t.Helper()
	h.beginFault()
	if err := h.proc.Freeze(); isUnsupported(err) {
		t.Skipf("UNSUPPORTED: %v", err)
	} else {
		testenv.Must(t, err)
	}
}
