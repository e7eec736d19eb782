package integration_test

import (
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// If a broker's process is killed, its kernel closes the sockets. The clients detect that at once, and continue when
// the broker is back at the same address.
func TestKill(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{rig.OnLoopback}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		l, idle := rig.Listen(t, h, subscriber.Config{}), rig.Listen(t, h, subscriber.Config{})
		got := l.Collect(t, "numbers", "")
		f := rig.StartFeed(t, h, publisher.Config{}, "numbers", 1, 0)
		got.Await(t, 100)

		h.Kill()
		for who, d := range map[string]*rig.EventLog{"subscriber": &l.Events, "idle": &idle.Events, "publisher": &f.Events} {
			lost := d.Await(t, 0, subscriber.EventLost)
			// A RST comes if the broker had unread data, or if the client sends more.
			rig.CheckCause(t, who, lost, subscriber.CauseClosed, subscriber.CauseReset)
		}
		h.Start(t)
		l.Events.Await(t, 0, subscriber.EventResumed)
		idle.Events.Await(t, 0, subscriber.EventResumed)
		f.Events.Await(t, 0, subscriber.EventResumed)
		got.Await(t, f.Next()+100)
		total := f.Finish(t)
		got.Await(t, total-1)
		rig.CheckOrder(t, "subscriber", got)
		t.Logf("missed %d of %d numbers", rig.CheckMissed(t, "subscriber", got, f, l), total)
	})
}

// TCP keep-alive never detects a frozen broker: its kernel still acknowledges data, and even accepts new connections.
func TestFreeze(t *testing.T) {
	t.Parallel()
	cures := map[string]func(t *testing.T, h *rig.Host){
		"thaw":    func(t *testing.T, h *rig.Host) { testenv.Must(t, h.Proc.Thaw()) },
		"restart": func(t *testing.T, h *rig.Host) { h.Proc.Kill(); h.Start(t) },
	}
	for name, cure := range cures {
		for _, broker := range lab.Brokers() {
			t.Run(name+"/"+broker, func(t *testing.T) {
				t.Parallel()
				testFreeze(t, rig.NewHost(t, rig.OnLoopback, broker), cure)
			})
		}
	}
}

func testFreeze(t *testing.T, h *rig.Host, cure func(*testing.T, *rig.Host)) {
	l, idle := rig.Listen(t, h, subscriber.Config{}), rig.Listen(t, h, subscriber.Config{})
	got := l.Collect(t, "numbers", "")
	f := rig.StartFeed(t, h, publisher.Config{}, "numbers", 1, 0)
	got.Await(t, 100)

	rig.Freeze(t, h)
	for who, d := range map[string]*rig.EventLog{"subscriber": &l.Events, "idle": &idle.Events, "publisher": &f.Events} {
		lost := d.Await(t, 0, subscriber.EventLost)
		rig.CheckStale(t, who, lost)
		rig.CheckCause(t, who, lost, subscriber.CauseFrozen)
	}
	// The kernel accepts new connections, but the broker does not answer. An attempt to connect must end with a
	// timeout.
	tries := idle.Events.AwaitMatch(t, 0, subscriber.EventRetrying, func(e eventlog.Entry) bool { return e.Err != nil })
	if loss, ok := tries.Err.(*subscriber.Loss); !ok || loss.Cause != subscriber.CauseTimeout {
		t.Errorf("the attempt at a frozen broker ended with %v, want a timeout", tries.Err)
	}
	cure(t, h)
	l.Events.Await(t, 0, subscriber.EventResumed)
	idle.Events.Await(t, 0, subscriber.EventResumed)
	f.Events.Await(t, 0, subscriber.EventResumed)
	got.Await(t, f.Next()+100)
	total := f.Finish(t)
	got.Await(t, total-1)
	// The order is not checked: a broker that continues handles the unconfirmed messages at the same time as those on
	// the new connection.
	t.Logf("missed %d of %d numbers", rig.CheckMissed(t, "subscriber", got, f, l), total)
}
