//go:build slow

package detection_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// routedHosts numbers the hosts behind routers. Their numbers are above those of sites.
var routedHosts atomic.Int64

// newRouted starts the named broker on a host behind a router.
func newRouted(t *testing.T, broker string) (*rig.Host, *fault.Router) {
	t.Helper()
	rig.NeedPackets(t)
	site, err := fault.NewSite(fault.PacketsDropped) // for its switch, which ends with the last site
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, site.Close()) })
	neighbour, err := site.Host()
	testenv.Must(t, err)
	behind, err := neighbour.Switch().NewHostBehindRouter(100 + int(routedHosts.Add(1)))
	if unsupported, ok := errors.AsType[*fault.UnsupportedError](err); ok {
		t.Skipf("UNSUPPORTED: %v", unsupported)
	}
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, behind.Close()) })
	c := rig.BrokerCommand(broker)
	for k, arg := range c.Args {
		c.Args[k] = strings.ReplaceAll(arg, fault.AddrPlaceholder, "0.0.0.0:4222")
	}
	c.Host = behind
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	h := &rig.Host{Broker: broker, Mode: fault.PacketsDropped, Addr: net.JoinHostPort(behind.Addr().String(), "4222")}
	h.Proc, err = fault.StartProcess(ctx, c)
	testenv.Must(t, err)
	return h, behind.Router()
}

// A router forgets a connection, but forwards new ones. The client detects that the broker answers on a new connection,
// and uses that one at once. Its reset does not pass, so nats-server keeps the old member of a queue group.
func TestRouterForgetsTheConnection(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h, router := newRouted(t, broker)
		l := rig.Listen(t, h, subscriber.Config{})
		got := l.Collect(t, "numbers", "")
		l.Collect(t, "jobs", "workers")
		l.AwaitHeartbeat(t)
		h.BeginFault()
		testenv.Must(t, router.Evict())
		lost := l.Events.Await(t, 0, subscriber.EventLost)
		resumed := l.Events.Await(t, 0, subscriber.EventResumed)
		rig.CheckStale(t, "subscriber", lost)
		rig.CheckCause(t, "subscriber", lost, subscriber.CauseHostGone)
		if resumed.Loss.Answering != h.URL() || resumed.Attempt != 1 {
			t.Errorf("answering %q, attempt %d; %v", resumed.Loss.Answering, resumed.Attempt, lost.Event)
		}
		if keepsOldMember := broker != lab.Vigil; resumed.QueueGroupsAtRisk != keepsOldMember {
			t.Errorf("QueueGroupsAtRisk is %t: %v", resumed.QueueGroupsAtRisk, resumed.Event)
		}
		t.Logf("%v; resumed %v later", lost.Event, resumed.At.Sub(lost.At))
		f := rig.StartFeed(t, h, publisher.Config{}, "numbers", 1, 0)
		got.Await(t, 0)
		f.Finish(t)
	})
}

// An ICMP error is only a hint. If a route is missing for a moment, no connection is lost. If it stays away, the client
// detects it.
func TestUnreachableIsAHint(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h, router := newRouted(t, broker)
		// It sends data often. Its bound is long, because a slow machine may restore the route late.
		patient := rig.Listen(t, h, subscriber.Config{Heartbeat: heartbeat.Config{Idle: 100 * time.Millisecond, Interval: testenv.Patience, Probes: 1}})
		for range testenv.Pick(1, 3, 3) {
			time.Sleep(300 * time.Millisecond) // the time between two faults
			testenv.Must(t, router.Reject(fault.ToHost))
			time.Sleep(600 * time.Millisecond) // the length of the fault
			testenv.Must(t, router.Reject(0))
			testenv.Must(t, patient.Flush(t.Context()))
		}
		if len(patient.Events.All(subscriber.EventLost)) > 0 {
			t.Errorf("a loss for a route that came back:\n%s", &patient.Events)
		}

		l := rig.Listen(t, h, subscriber.Config{})
		place := l.Events.Len()
		testenv.Must(t, router.Reject(fault.Both)) // with one direction, the server's own PING could still arrive
		lost := l.Events.Await(t, place, subscriber.EventLost)
		rig.CheckStale(t, "subscriber", lost)
		rig.CheckCause(t, "subscriber", lost, subscriber.CauseHostGone)
		testenv.Must(t, router.Reject(0))
		l.Events.Await(t, place, subscriber.EventResumed)
	})
}
