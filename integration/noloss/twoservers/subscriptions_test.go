//go:build slow

package twoservers_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

func (r *receiver) awaitEnd() {
	r.t.Helper()
	select {
	case <-r.Done():
	case <-time.After(testenv.Patience):
		r.t.Fatalf("the subscription has not ended after %d messages", len(r.received()))
	}
}

// awaitSubjects waits until the client under test has exactly these subscriptions at a server. They must be sorted.
func (c *cluster) awaitSubjects(b *brokertest.Broker, want ...string) {
	c.t.Helper()
	testenv.Eventually(c.t, "the subscriptions at "+b.URL(), func() bool { return slices.Equal(c.subjects(b), want) })
}

// One subscription gets its last message while the main server is in doubt, and the other after the failover.
func TestMaxMessagesAcrossFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, natstest.Config{})
	cl := c.connectForFailover(c.urls(), subscriber.Config{})
	const early, late = 15, 30
	limited := map[int]*receiver{
		early: cl.subscribe("numbers", subscriber.Redundant(), subscriber.MaxMessages(early)),
		late:  cl.subscribe("numbers", subscriber.Redundant(), subscriber.MaxMessages(late)),
	}
	main, second := cl.awaitProtected()
	publish := publishTo(c.direct(second), 16, "numbers")
	for n := range 40 {
		switch n {
		case 10:
			limited[late].awaitNumber(9)
			main.Crash(t)
		case 20:
			cl.awaitFailover(main)
		}
		testenv.Must(t, publish(n))
	}
	for limit, r := range limited {
		r.awaitEnd()
		r.wantAll(limit - 1)
		if got := r.received(); len(got) != limit {
			t.Errorf("MaxMessages(%d) got %v", limit, got)
		}
	}
	c.awaitSubjects(second)
	testenv.Eventually(t, "the end of the second line", func() bool { return len(c.connections(c.other(main, second))) == 0 })
}

// Drain delivers each message that was published before it, also if the main server is dead and still in use.
func TestDrain(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ isDead, isWholeClient bool }{
		"subscription":          {},
		"client":                {isWholeClient: true},
		"subscription in doubt": {isDead: true},
		"client in doubt":       {isDead: true, isWholeClient: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 2, natstest.Config{})
			cl := c.connect(c.urls(), subscriber.Config{})
			r := cl.subscribe("numbers", subscriber.Redundant())
			main, second := cl.awaitProtected()
			source := main // its PONG comes after the messages that it has
			if tc.isDead {
				source = second
			}
			publish := publishTo(c.direct(source), 16, "numbers")
			const messages = 20
			for n := range messages {
				if tc.isDead && n == messages/2 {
					r.awaitNumber(n - 1)
					main.Crash(t)
				}
				testenv.Must(t, publish(n))
			}

			drain := r.Drain
			if tc.isWholeClient {
				drain = cl.Drain
			}
			if err := drain(patient(t)); err != nil {
				t.Errorf("Drain: %v", err)
			}
			if got := r.received(); len(got) != messages || len(r.missed()) > 0 {
				t.Errorf("got %v, want %d messages", got, messages)
			}
			c.awaitSubjects(second)
		})
	}
}

func TestSubscriptionsBeginAndEnd(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, natstest.Config{})
	cl := c.connect(c.urls(), subscriber.Config{})
	first := cl.subscribe("a", subscriber.Redundant())
	main, second := cl.awaitProtected()
	third := c.other(main, second)
	f := c.feed(third, "a", "b", "c")
	first.awaitMore(3)

	later := cl.subscribe("b", subscriber.Redundant())
	later.awaitMore(3)
	testenv.Must(t, first.Unsubscribe())
	c.awaitSubjects(second, "b")
	cl.awaitProtected()

	main.Crash(t)
	later.awaitMore(3)
	inDoubt := cl.subscribe("c", subscriber.Redundant())
	cl.awaitMove(main)
	cl.awaitProtected()
	c.awaitSubjects(third, "b", "c")
	inDoubt.awaitMore(3)
	last := f.stop()
	later.wantAll(last)
	inDoubt.wantAll(last)
	if missed := first.missed(); len(missed) > 0 {
		t.Errorf("the first subscription missed %v", missed)
	}

	testenv.Must(t, later.Unsubscribe())
	testenv.Must(t, inDoubt.Unsubscribe())
	testenv.Eventually(t, "the end of the second line", func() bool {
		s := cl.Status()
		return s.Protection == subscriber.ProtectionOff && s.SecondLine == "" && len(c.connections(second))+len(c.connections(third)) == 1
	})
}

// Only the Redundant subscription is at the second server. All kinds work after a failover.
func TestMixedSubscriptions(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, natstest.Config{JetStream: true})
	testenv.Eventually(t, "a JetStream leader", func() bool {
		return slices.ContainsFunc(c.brokers, func(b *brokertest.Broker) bool {
			return len(natstest.Server(t, b).JetStreamClusterPeers()) == len(c.brokers)
		})
	})
	nc := c.direct(c.brokers[2])
	js, err := jetstream.New(nc)
	testenv.Must(t, err)
	ctx := patient(t)
	testenv.Eventually(t, "the stream", func() bool {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := js.CreateStream(attempt, jetstream.StreamConfig{Name: "STORED", Subjects: []string{"stored"}, Storage: jetstream.MemoryStorage})
		return err == nil
	})

	cl := c.connect(c.brokers[0].URL(), subscriber.Config{})
	redundant, plain := cl.subscribe("redundant", subscriber.Redundant()), cl.subscribe("plain")
	member, replay := cl.subscribe("work", subscriber.Queue("workers")), cl.subscribe("stored", subscriber.Replay())
	f := startFeed(t, usualGap, publishTo(nc, 16, "redundant", "work", "stored"))
	plainFeed := startFeed(t, usualGap, publishTo(c.direct(c.brokers[0]), 16, "plain")) // see wantCovered
	for _, r := range []*receiver{redundant, plain, member, replay} {
		r.awaitMore(3)
	}
	main, second := cl.awaitProtected()
	c.awaitSubjects(second, "redundant")
	if cl.Stats().Connection.SecondLines == 0 {
		t.Error("Stats counts no second line")
	}

	main.BlackHole(t, brokertest.Both) // the server still runs, since it may have the stream
	resumed := cl.awaitMove(main)
	if !resumed.QueueGroupsAtRisk {
		t.Error("QueueGroupsAtRisk is not set")
	}
	if resumed.Deaf() == 0 {
		t.Error("the deaf window is empty, although only one subscription was protected")
	}
	plain.awaitMore(3)
	member.awaitMore(3)
	_, second = cl.awaitProtected()
	c.awaitSubjects(second, "redundant")
	last := f.stop()
	redundant.wantAll(last)
	replay.wantAll(last)
	plain.awaitNumber(plainFeed.stop())
	wantCovered(t, resumed, plainFeed, plain.missed())
	member.missed() // it may miss messages, but must not get one twice
}

// The second server refuses one of two subscriptions. That one is unprotected and continues, and the other is protected.
func TestSecondServerRefuses(t *testing.T) {
	t.Parallel()
	for name, restrict := range map[string]func(*server.Options){
		"permission": func(o *server.Options) {
			o.Users[0].Permissions = &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"refused"}}}
		},
		"limit": func(o *server.Options) { o.MaxSubs = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 2, natstest.Config{Server: func(o *server.Options) {
				o.Users, o.NoAuthUser = []*server.User{{Username: "ann", Password: "secret"}}, "ann"
				if o.ServerName == "server-2" {
					restrict(o)
				}
			}})
			main, second := c.brokers[0], c.brokers[1]
			cl := c.connect(main.URL(), subscriber.Config{Heartbeat: patientHeartbeat})
			allowed := cl.subscribe("allowed", subscriber.Redundant())
			cl.awaitProtected()
			refused := cl.subscribe("refused", subscriber.Redundant())
			f := c.feed(second, "allowed", "refused")

			e := cl.awaitEvent(subscriber.EventUnprotected, func(e subscriber.Event) bool { return e.Err != subscriber.ErrNoSecondServer })
			if _, ok := errors.AsType[*subscriber.PermissionError](e.Err); !ok || e.Subject != "refused" {
				t.Errorf("got %v for subject %q, want a PermissionError for the refused subscription", e, e.Subject)
			}
			refused.awaitMore(20)
			s := cl.Status()
			if _, ok := errors.AsType[*subscriber.PermissionError](s.ProtectionErr); !ok || s.Protection != subscriber.Unprotected {
				t.Errorf("the status is %v: %v", s.Protection, s.ProtectionErr)
			}
			if err := cl.Flush(patient(t)); err != nil {
				t.Errorf("Flush: %v", err)
			}
			cl.wantNo(subscriber.EventServerError, subscriber.EventLost)

			main.Kill(t)
			resumed := cl.awaitMove(main)
			if _, ok := errors.AsType[*subscriber.PermissionError](resumed.Err); !ok {
				t.Errorf("the error of EventResumed is %v, want the refusal", resumed.Err)
			}
			allowed.awaitMore(3)
			allowed.wantAll(f.stop())
			if missed := refused.missed(); len(missed) > 0 {
				t.Errorf("the refused subscription missed %v before the failure", missed)
			}
		})
	}
}

// Without a cluster, a Redundant subscription works like any other, and one event reports that.
func TestNoCluster(t *testing.T) {
	t.Parallel()
	for name, n := range map[string]int{"one server": 1, "two servers": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &cluster{t: t}
			for range n {
				c.brokers = append(c.brokers, natstest.Start(t))
			}
			cl := c.connect(c.urls(), subscriber.Config{Heartbeat: patientHeartbeat})
			r := cl.subscribe("numbers", subscriber.Redundant())
			cl.awaitEvent(subscriber.EventUnprotected, nil)
			later := cl.subscribe("numbers", subscriber.Redundant())
			f := c.feed(cl.main(), "numbers")
			later.awaitMore(30)
			r.wantAll(f.stop())

			events := cl.eventsOf(subscriber.EventUnprotected)
			if len(events) != 1 || !errors.Is(events[0].Err, subscriber.ErrNoCluster) {
				t.Errorf("got %v, want one event with ErrNoCluster", events)
			}
			if s := cl.Status(); s.Protection != subscriber.Unprotected || !errors.Is(s.ProtectionErr, subscriber.ErrNoCluster) || s.SecondLine != "" {
				t.Errorf("the status is %v: %v, second line %q", s.Protection, s.ProtectionErr, s.SecondLine)
			}
			cl.wantNo(subscriber.EventProtected, subscriber.EventLost)
		})
	}
}
