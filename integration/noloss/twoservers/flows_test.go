//go:build slow

package twoservers_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// In these tests, two servers of a cluster have different messages: their routes do not carry flow.local.

// flows is a protected subscription to flow.*, and a publisher at each of its servers.
type flows struct {
	*receiver
	main             *brokertest.Broker
	atMain, atSecond *nats.Conn
	status           func() connection.Status
	events           eventlog.Log
}

// withFlows runs a test with subscriber.Redundant, and with guard.Subscribe.
func withFlows(t *testing.T, test func(t *testing.T, f *flows)) {
	t.Parallel()
	for _, name := range []string{"Redundant", "guard.Subscribe"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 2, natstest.Config{Server: func(o *server.Options) {
				local := &server.SubjectPermission{Deny: []string{"flow.local"}}
				o.Cluster.Permissions = &server.RoutePermissions{Import: local, Export: local}
			}})
			f := &flows{receiver: &receiver{t: t}}
			if name == "Redundant" {
				sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(patient(t), c.urls(), subscriber.Config{Heartbeat: patientHeartbeat, KeepTrying: true, OnEvent: f.events.Add}))
				t.Cleanup(func() { sub.Close() })
				_, err := sub.SubscribeFunc("flow.*", func(m *subscriber.Msg) { f.record(m.Data) }, subscriber.Redundant())
				testenv.Must(t, err)
				f.status = sub.Status
			} else {
				nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(c.urls(), nats.Timeout(testenv.Patience), guard.Option(guard.Config{Heartbeat: patientHeartbeat, OnEvent: f.events.Add})))
				t.Cleanup(nc.Close)
				_, err := guard.Subscribe(nc, "flow.*", func(m *nats.Msg) { f.record(m.Data) })
				testenv.Must(t, err)
				f.status = func() connection.Status { return guard.Status(nc) }
			}
			testenv.Eventually(t, "protection", func() bool { return f.status().Protection == connection.Protected })
			f.main = c.at(f.status().Server)
			f.atMain, f.atSecond = c.direct(f.main), c.direct(c.other(f.main))
			test(t, f)
		})
	}
}

// awaitEvent returns an EventResumed or EventLinesDiffer for which matches returns true.
func (f *flows) awaitEvent(what string, matches func(connection.Event) bool) (found connection.Event) {
	f.t.Helper()
	testenv.Eventually(f.t, what, func() bool {
		return slices.ContainsFunc(slices.Concat(f.events.All(connection.EventResumed), f.events.All(connection.EventLinesDiffer)), func(e eventlog.Entry) bool {
			found = e.Event
			return matches(found)
		})
	})
	return found
}

// feedSecond publishes at the second server. The messages for which isLocal returns true do not reach the main one.
func (f *flows) feedSecond(isLocal func(n int) bool) *feed {
	return startFeed(f.t, usualGap, func(n int) error {
		if isLocal(n) {
			return publishTo(f.atSecond, 16, "flow.local")(n)
		}
		return publishTo(f.atSecond, 16, "flow.all")(n)
	})
}

// feedUntilPassed starts a feed, and returns when the main line has passed over one message, which
// the client has not delivered.
//
// If a PONG is 30 ms late when that message arrives, the second line rightly delivers it. The feed
// then keeps another message from the main line.
func (f *flows) feedUntilPassed() (_ *feed, skipped int) {
	f.t.Helper()
	local := make(chan int)
	feed := startFeed(f.t, usualGap, func(n int) error {
		select {
		case local <- n:
			err := publishTo(f.atSecond, 16, "flow.local")(n)
			// For 250 ms, the difference looks like lag: a doubt would deliver n after newer messages.
			time.Sleep(500 * time.Millisecond) // the length of the gap in the feed
			return err
		default:
			return publishTo(f.atSecond, 16, "flow.all")(n)
		}
	})
	f.awaitMore(30)
	testenv.Eventually(f.t, "a message that is passed over", func() bool {
		skipped = testenv.Await(f.t, "a message for only the second server", local)
		f.awaitNumber(skipped + 25)
		return !slices.Contains(f.received(), skipped)
	})
	return feed, skipped
}

func isResumed(e connection.Event) bool { return e.Kind == connection.EventResumed }

func TestFailoverDeliversNoPassedMessage(t *testing.T) {
	withFlows(t, func(t *testing.T, f *flows) {
		feed, skipped := f.feedUntilPassed()
		f.main.Kill(t)
		f.awaitEvent("the failover", isResumed)
		f.awaitNumber(feed.stop())
		if missed := f.missed(); !slices.Equal(missed, []int{skipped}) {
			t.Errorf("missed %v", missed)
		}
		f.awaitEvent("the report of the gap", func(e connection.Event) bool {
			return e.DeafFrom.Before(feed.after[skipped]) && e.DeafTo.After(feed.before[skipped])
		})
	})
}

func TestClientStaysIfTheServersDiffer(t *testing.T) {
	withFlows(t, func(t *testing.T, f *flows) {
		own := startFeed(t, usualGap, publishTo(f.atMain, 16, "flow.local"))
		f.awaitMore(50)
		startFeed(t, usualGap, publishTo(f.atSecond, 32, "flow.local"))
		f.awaitEvent("discarded messages", func(e connection.Event) bool { return e.Dropped.Messages > 0 })
		f.awaitMore(100)
		f.wantAll(own.stop())
		if s := f.status(); s.Server != f.main.URL() || s.Protection != connection.Unprotected || s.ProtectionErr == nil {
			t.Errorf("status %+v", s)
		}
	})
}

func TestClientLeavesWithProof(t *testing.T) {
	withFlows(t, func(t *testing.T, f *flows) {
		feed := f.feedSecond(func(n int) bool { return n >= 50 })
		e := f.awaitEvent("the change of servers", isResumed)
		if !errors.Is(e.Loss, connection.ErrMainBehind) || e.Server == f.main.URL() {
			t.Errorf("%v, after %v", e, e.Loss)
		}
		f.awaitMore(50)
		f.wantAll(feed.stop())
		if e.Deaf() > 0 && e.DeafFrom.After(feed.after[100]) { // the guard's window is for ordinary subscriptions
			t.Errorf("the server has lacked messages since %s; %v", feed.before[50].Format(timeOfDay), e)
		}
	})
}

func TestFailoverWithEqualMessagesIsReported(t *testing.T) {
	withFlows(t, func(t *testing.T, f *flows) {
		startFeed(t, usualGap, func(int) error { return f.atSecond.Publish("flow.all", payload(1, 16)) })
		f.awaitMore(10)
		f.main.Kill(t)
		f.awaitEvent("a deaf window", func(e connection.Event) bool { return e.Deaf() > 0 })
	})
}

func TestRefusedSecondLoginIsTheReason(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, natstest.Config{Server: func(o *server.Options) {
		if len(o.Routes) > 0 {
			o.Authorization = "another token"
		}
	}})
	cl := c.connect(c.urls(), subscriber.Config{Heartbeat: patientHeartbeat})
	cl.subscribe("numbers", subscriber.Redundant())
	cl.awaitEvent(subscriber.EventUnprotected, func(e subscriber.Event) bool {
		return errors.Is(e.Err, subscriber.ErrNoSecondServer) && strings.Contains(fmt.Sprint(e.Err), "not authorized")
	})
}
