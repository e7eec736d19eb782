package guard_test

import (
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

// These tests have one server. Those with a cluster are in integration/noloss/twoservers.

func publishNumbers(t *testing.T, nc *nats.Conn, n int) {
	t.Helper()
	for i := range n {
		testenv.Must(t, nc.Publish("numbers", []byte(strconv.Itoa(i))))
	}
	testenv.Must(t, nc.FlushTimeout(patience))
}

func TestSubscribeErrors(t *testing.T) {
	t.Parallel()
	url, ignore := startServer(t, server.Options{}).ClientURL(), func(*nats.Msg) {}
	plain := testenv.MustGet[*nats.Conn](t)(natsConnect(url))
	defer plain.Close()
	if _, err := guard.Subscribe(plain, "a", ignore); err == nil || !strings.Contains(err.Error(), "guard.Option") {
		t.Errorf("without a guard: %v", err)
	}
	nc, _ := connect(t, url)
	if _, err := guard.ChanSubscribe(nc, "a b", make(chan *nats.Msg)); !errors.Is(err, nats.ErrBadSubject) {
		t.Errorf("with a bad subject: %v", err)
	}
	if _, err := guard.Subscribe(nc, "a", nil); !errors.Is(err, nats.ErrBadSubscription) {
		t.Errorf("without a handler: %v", err)
	}
	nc.Close()
	if _, err := guard.Subscribe(nc, "a", ignore); !errors.Is(err, nats.ErrConnectionClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// Subject returns the subject with its wildcard, also after the subscription has ended.
func TestSubscriptionSubject(t *testing.T) {
	t.Parallel()
	nc, _ := connectWith(t, startServer(t, server.Options{}).ClientURL(), guard.Config{Heartbeat: never})
	sub := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "orders.*", func(*nats.Msg) {}))
	before := sub.Subject()
	testenv.Must(t, sub.Unsubscribe())
	if after := sub.Subject(); before != "orders.*" || after != before {
		t.Errorf("the subject is %q, and %q after Unsubscribe", before, after)
	}
}

func TestSubscriptionEnds(t *testing.T) {
	t.Parallel()
	url := startServer(t, server.Options{}).ClientURL()
	for _, c := range []struct {
		name string
		end  func(*nats.Conn, *guard.Subscription) error
		want int64
	}{
		{"Unsubscribe", func(_ *nats.Conn, s *guard.Subscription) error { return s.Unsubscribe() }, 1},
		{"nc.Close", func(nc *nats.Conn, _ *guard.Subscription) error { nc.Close(); return nil }, 1},
		{"Drain", func(_ *nats.Conn, s *guard.Subscription) error { return s.Drain() }, 100},
		{"nc.Drain", func(nc *nats.Conn, s *guard.Subscription) error {
			err := nc.Drain()
			if err := s.Unsubscribe(); !errors.Is(err, nats.ErrConnectionDraining) { // it must not discard the queue
				t.Errorf("Unsubscribe during nc.Drain: %v", err)
			}
			testenv.Eventually(t, "that only the handler delays the drain", func() bool { return nc.NumSubscriptions() <= 1 })
			return err
		}, 100},
	} {
		nc, events := connectWith(t, url, guard.Config{Heartbeat: never})
		var handled atomic.Int64
		proceed := make(chan struct{})
		sub := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", func(m *nats.Msg) {
			if want := handled.Add(1) - 1; string(m.Data) != strconv.FormatInt(want, 10) {
				t.Errorf("%s: got %s, want %d", c.name, m.Data, want)
			}
			<-proceed
		}))
		publishNumbers(t, nc, 100)
		if e := events.await(connection.EventUnprotected, 1); e.Err != connection.ErrNoCluster || sub.IsProtected() {
			t.Errorf("%s: got %v", c.name, e)
		}
		testenv.Eventually(t, "the first call", func() bool { return handled.Load() == 1 })
		testenv.Must(t, c.end(nc, sub))
		close(proceed)
		<-sub.Done()
		if n := handled.Load(); n != c.want || sub.IsValid() {
			t.Errorf("%s: %d messages were handled, want %d; valid: %v", c.name, n, c.want, sub.IsValid())
		}
		if c.name == "nc.Drain" {
			events.await(connection.EventClosed, 1)
		}
		nc.Close()
	}
}

func TestSlowSubscription(t *testing.T) {
	t.Parallel()
	url := startServer(t, server.Options{}).ClientURL()
	for _, hasChannel := range []bool{false, true} {
		var reports atomic.Int64
		nc, _ := connectWith(t, url, guard.Config{Heartbeat: never}, nats.ErrorHandler(func(_ *nats.Conn, sub *nats.Subscription, err error) {
			if err == nats.ErrSlowConsumer && sub.Subject == "numbers" {
				reports.Add(1)
			}
		}))
		var sub *guard.Subscription
		proceed := make(chan struct{})
		if hasChannel {
			sub = testenv.MustGet[*guard.Subscription](t)(guard.ChanSubscribe(nc, "numbers", make(chan *nats.Msg, 10)))
		} else {
			sub = testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", func(*nats.Msg) { <-proceed }))
			testenv.Must(t, sub.SetPendingLimits(10, -1))
		}
		publishNumbers(t, nc, 100)
		testenv.Eventually(t, "90 dropped messages and one report", func() bool {
			return sub.Dropped() == 90 && reports.Load() == 1 && guard.Client(nc).Report().Stats.Dropped.Messages == 90
		})
		close(proceed)
		nc.Close()
	}
}

func TestErrorHandlerSeesCounts(t *testing.T) {
	t.Parallel()
	reported, proceed := make(chan *nats.Subscription, 1), make(chan struct{})
	defer close(proceed)
	nc, _ := connectWith(t, startServer(t, server.Options{}).ClientURL(), guard.Config{Heartbeat: never},
		nats.ErrorHandler(func(_ *nats.Conn, sub *nats.Subscription, _ error) { reported <- sub }))
	sub := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", func(*nats.Msg) { <-proceed }))
	testenv.Must(t, sub.SetPendingLimits(-1, 20))
	publishNumbers(t, nc, 100)
	slow := testenv.Await(t, "the report", reported)
	testenv.Eventually(t, "15 pending and 85 dropped messages", func() bool {
		messages, bytes, _ := slow.Pending()
		dropped, _ := slow.Dropped()
		return messages == 15 && bytes == 20 && dropped == 85
	})
}

func TestNoSearchWithoutSecondServer(t *testing.T) {
	t.Parallel()
	for cluster, want := range map[string]error{"edge": connection.ErrNoCluster, "in-process": connection.ErrNoSecondServer} {
		// A single leaf node sends its own name as that of the cluster.
		s := startServer(t, server.Options{ServerName: "edge", Cluster: server.ClusterOpts{Name: cluster, Host: "127.0.0.1", Port: -1}})
		var options []nats.Option
		if cluster == "in-process" {
			options = append(options, nats.InProcessServer(s))
		}
		nc, events := connectWith(t, s.ClientURL(), guard.Config{Heartbeat: never}, options...)
		logins := func() uint64 { return testenv.MustGet[*server.Varz](t)(s.Varz(nil)).TotalConnections }
		before := logins()
		testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", func(*nats.Msg) {}))
		e := events.await(connection.EventUnprotected, 1)
		if n := logins() - before; !errors.Is(e.Err, want) || n > 0 {
			t.Errorf("%s: got %v after %d logins, want %v and none", cluster, e.Err, n, want)
		}
	}
}

func TestHeadersCountAsPending(t *testing.T) {
	t.Parallel()
	nc, _ := connectWith(t, startServer(t, server.Options{}).ClientURL(), guard.Config{Heartbeat: never},
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	proceed := make(chan struct{})
	sub := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", func(*nats.Msg) { <-proceed }))
	testenv.Must(t, sub.SetPendingLimits(-1, 2500))
	for range 5 {
		testenv.Must(t, nc.PublishMsg(&nats.Msg{Subject: "numbers", Header: nats.Header{"A": {strings.Repeat("x", 1000)}}}))
	}
	testenv.Eventually(t, "3 dropped messages", func() bool { return sub.Dropped() == 3 })
	close(proceed)
	testenv.Eventually(t, "that nothing is pending", func() bool {
		messages, bytes := sub.Pending()
		return messages == 0 && bytes == 0
	})
}

func TestSubscribeWithUnknownRelease(t *testing.T) {
	guard.SimulateUnknownRelease(t)
	nc, events := connectWith(t, startServer(t, server.Options{}).ClientURL(), guard.Config{Heartbeat: never})
	messages := make(chan *nats.Msg, 2)
	withHandler := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", func(m *nats.Msg) { messages <- m }))
	withChannel := testenv.MustGet[*guard.Subscription](t)(guard.ChanSubscribe(nc, "numbers", messages))
	testenv.Must(t, withHandler.SetPendingLimits(10, -1))
	publishNumbers(t, nc, 1)
	reason := events.await(connection.EventUnprotected, 1).Err
	for _, sub := range []*guard.Subscription{withHandler, withChannel} {
		testenv.Await(t, "the message", messages)
		if err := guard.Status(nc).ProtectionErr; err != reason || !strings.Contains(err.Error(), "release of nats.go") || sub.IsProtected() {
			t.Errorf("protected: %v, with the reason %v", sub.IsProtected(), err)
		}
		testenv.Must(t, sub.Drain())
		testenv.Await(t, "the end", sub.Done())
		if n, _ := sub.Pending(); n != 0 || sub.Dropped() != 0 {
			t.Errorf("%d pending and %d dropped messages, want none", n, sub.Dropped())
		}
	}
	if p := guard.Status(nc).Protection; p != connection.ProtectionOff {
		t.Errorf("without subscriptions, the protection is %v", p)
	}
}
