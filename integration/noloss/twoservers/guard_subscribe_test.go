//go:build slow

package twoservers_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

// startClusterWithService starts servers with the user "app", which may do everything, and the user "service".
// change gets that user for each server.
func startClusterWithService(t *testing.T, n int, change func(o *server.Options, service *server.User)) *cluster {
	c := startCluster(t, n, natstest.Config{Server: func(o *server.Options) {
		service := &server.User{Username: "service", Password: "secret"}
		o.Username, o.Password, o.Users = "", "", []*server.User{{Username: "app", Password: "secret"}, service}
		change(o, service)
	}, User: "app", Password: "secret"})
	c.login = []nats.Option{nats.UserInfo("app", "secret")}
	return c
}

var (
	asService          = nats.UserInfo("service", "secret")
	withoutErrorOutput = nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
)

// subscribeProtected adds a subscription, and waits until it is protected.
func (g *guarded) subscribeProtected(subject string) <-chan *nats.Msg {
	t, messages := g.cluster.t, make(chan *nats.Msg, 100)
	sub := testenv.MustGet[*guard.Subscription](t)(guard.ChanSubscribe(g.nc, subject, messages))
	testenv.Eventually(t, "the protection of "+subject, sub.IsProtected)
	return messages
}

func TestGuardReplacesOldLogin(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, natstest.Config{})
	// nats.go returns to the first server, so the two connections never share one.
	first := strings.TrimPrefix(c.brokers[0].URL(), "nats://")
	var isReconnecting atomic.Bool
	g := c.connectGuarded(nats.SetCustomDialer(redirectingDialer(func(address string) string {
		if isReconnecting.Load() {
			return first
		}
		return address
	})), nats.ReconnectHandler(func(*nats.Conn) { isReconnecting.Store(false) }))
	_, extra := g.awaitProtected()
	old := c.connections(extra)[0].Cid
	wantAll := g.feed(c.brokers[2])
	isReconnecting.Store(true)
	testenv.Must(t, g.nc.ForceReconnect())
	testenv.Eventually(t, "a new second line in place of the old one", func() bool {
		isOldInUse := slices.ContainsFunc(c.connections(extra), func(i *server.ConnInfo) bool { return i.Cid == old && i.NumSubs > 0 })
		return !isOldInUse && g.sub.IsProtected()
	})
	wantAll()
}

// redirectingDialer returns the address to dial in place of another.
type redirectingDialer func(address string) string

func (d redirectingDialer) Dial(network, address string) (net.Conn, error) {
	return net.Dial(network, d(address))
}

func TestGuardRepliesWithAllowResponses(t *testing.T) {
	t.Parallel()
	c := startClusterWithService(t, 2, func(_ *server.Options, service *server.User) {
		service.Permissions = &server.Permissions{
			Publish:  &server.SubjectPermission{Allow: []string{}},
			Response: &server.ResponsePermission{MaxMsgs: 1, Expires: testenv.Patience},
		}
	})
	g := c.connectGuarded(asService)
	own, extra := g.awaitProtected()
	if got := c.subjects(own); len(got) != 1 {
		t.Errorf("the server has the subscriptions %v, want one", got)
	}
	testenv.MustGet[*nats.Msg](t)(c.direct(own).Request("numbers", nil, testenv.Patience))
	own.Kill(t)
	testenv.MustGet[*nats.Msg](t)(c.direct(extra).Request("numbers", nil, testenv.Patience))
}

func TestGuardRepliesAfterSecondLineHasDied(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, natstest.Config{})
	mayReconnect := make(chan struct{})
	var isHeldBack atomic.Bool
	g := c.connectGuarded(nats.SetCustomDialer(redirectingDialer(func(address string) string {
		if isHeldBack.Load() {
			select {
			case <-mayReconnect:
			case <-t.Context().Done():
			}
		}
		return address
	})))
	jobs := g.subscribeProtected("jobs")
	own, extra := g.awaitProtected()
	requester := c.direct(c.other(own, extra))
	replies := testenv.MustGet[*nats.Subscription](t)(requester.SubscribeSync("replies"))
	testenv.Must(t, requester.Flush())
	isHeldBack.Store(true)
	own.Kill(t)
	testenv.Must(t, c.direct(extra).PublishRequest("jobs", "replies", nil))
	job := testenv.Await(t, "the job", jobs)
	extra.Kill(t)
	close(mayReconnect)
	g.events.Nth(t, connection.EventResumed, 1)
	testenv.Eventually(t, "the end of the second line", func() bool { return guard.Status(g.nc).SecondLine == "" })
	testenv.Must(t, job.Respond(nil))
	testenv.MustGet[*nats.Msg](t)(replies.NextMsg(testenv.Patience))
}

func TestGuardMergesStatusHeaders(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, natstest.Config{})
	g := c.connectGuarded()
	messages := g.subscribeProtected("results")
	own, extra := g.awaitProtected()
	testenv.Must(t, g.nc.PublishRequest("no.service", "results", nil))
	testenv.Await(t, "the server's status", messages)
	publisher := c.direct(extra)
	testenv.Must(t, publisher.PublishMsg(&nats.Msg{Subject: "results", Header: nats.Header{"Status": {"503"}}}))
	testenv.Await(t, "the message with the header", messages)
	own.Kill(t) // the next message comes after the second line's copy
	testenv.Must(t, publisher.Publish("results", []byte("last")))
	if m := testenv.Await(t, "the last message", messages); string(m.Data) != "last" {
		t.Errorf("got a copy with the header %v", m.Header)
	}
}

func TestGuardReportsOwnRefusal(t *testing.T) {
	t.Parallel()
	for _, want := range []error{nats.ErrMaxSubscriptionsExceeded, nats.ErrPermissionViolation} {
		t.Run(want.Error(), func(t *testing.T) {
			t.Parallel()
			c := startClusterWithService(t, 2, func(o *server.Options, service *server.User) {
				switch {
				case o.ServerName != "server-1":
				case want == nats.ErrMaxSubscriptionsExceeded:
					o.MaxSubs = 1
				default:
					service.Permissions = &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"refused"}}}
				}
			})
			g := c.connectGuarded(asService, withoutErrorOutput)
			_, extra := g.awaitProtected()
			sub := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(g.nc, "refused", func(*nats.Msg) {}))
			testenv.Eventually(t, "the refusal", func() bool {
				return errors.Is(guard.Status(g.nc).ProtectionErr, want) && slices.Equal(c.subjects(extra), []string{"numbers"})
			})
			if sub.IsProtected() || !g.sub.IsProtected() {
				t.Errorf("protected: the refused subscription %v, the other one %v", sub.IsProtected(), g.sub.IsProtected())
			}
		})
	}
}

func TestGuardReportsRefusalWithLaterErrorHandler(t *testing.T) {
	t.Parallel()
	c := startClusterWithService(t, 2, func(o *server.Options, _ *server.User) {
		if o.ServerName == "server-1" {
			o.MaxSubs = 1
		}
	})
	g := c.connectGuarded(withoutErrorOutput)
	g.awaitProtected()
	testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(g.nc, "refused", func(*nats.Msg) {}))
	g.nc.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	testenv.Eventually(t, "the refusal", func() bool {
		return errors.Is(guard.Status(g.nc).ProtectionErr, nats.ErrMaxSubscriptionsExceeded)
	})
}

func TestGuardReportsRefusalAtReload(t *testing.T) {
	t.Parallel()
	var options *server.Options
	c := startClusterWithService(t, 2, func(o *server.Options, _ *server.User) {
		if o.ServerName == "server-1" {
			options = o
		}
	})
	g := c.connectGuarded(asService, withoutErrorOutput)
	own, extra := g.awaitProtected()
	changed := options.Clone()
	changed.Users[1].Permissions = &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"numbers"}}}
	testenv.Must(t, natstest.Server(t, own).ReloadOptions(changed))
	testenv.Eventually(t, "the refusal", func() bool {
		return errors.Is(guard.Status(g.nc).ProtectionErr, nats.ErrPermissionViolation) && !g.sub.IsProtected() && len(c.subjects(extra)) == 0
	})
}

func TestGuardReportsRefusedSecondLogin(t *testing.T) {
	t.Parallel()
	c := startClusterWithService(t, 3, func(o *server.Options, service *server.User) {
		if o.ServerName == "server-2" {
			service.Password = "another"
		}
	})
	c.brokers[2].Kill(t) // its error is later, but less useful
	g := c.connectGuarded(asService)
	testenv.Eventually(t, "the server's reason", func() bool {
		err := guard.Status(g.nc).ProtectionErr
		return errors.Is(err, connection.ErrNoSecondServer) && strings.Contains(strings.ToLower(fmt.Sprint(err)), "authorization violation")
	})
}

func TestGuardKeepsSecondLineForNextSubscription(t *testing.T) {
	t.Parallel()
	g := startCluster(t, 2, natstest.Config{}).connectGuarded()
	g.awaitProtected()
	testenv.Must(t, g.sub.Unsubscribe())
	testenv.Await(t, "the end", g.sub.Done())
	g.subscribeProtected("next")
	if n := guard.Client(g.nc).Report().Stats.SecondLines; n != 1 {
		t.Errorf("%d second lines, want 1", n)
	}
}

func TestGuardKeepsBurstOfManySubscriptions(t *testing.T) {
	const subscriptions = 20
	messages := 30_000
	if testenv.Race {
		messages /= 6
	}
	c := startCluster(t, 2, natstest.Config{})
	g := c.connectGuarded()
	var handled atomic.Int64
	for range subscriptions {
		testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(g.nc, "burst", func(*nats.Msg) { handled.Add(1) }))
	}
	own, _ := g.awaitProtected()
	publisher := c.direct(own)
	for i := range messages {
		testenv.Must(t, publisher.Publish("burst", []byte(strconv.Itoa(i))))
	}
	testenv.Eventually(t, "all messages", func() bool { return handled.Load() == int64(subscriptions*messages) })
}

// A barrier waits for a blocked handler. Meanwhile the lines are still merged, also in a failover.
func TestGuardMergesWhileBarrierWaits(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, natstest.Config{})
	g := c.connectGuarded()
	proceed, seen := make(chan struct{}), make(chan int64, 2)
	var handled atomic.Int64
	sub := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(g.nc, "jobs", func(*nats.Msg) {
		<-proceed
		handled.Add(1)
	}))
	own, extra := g.awaitProtected()
	publisher := c.direct(extra)
	addJobAndBarrier := func(n int) {
		testenv.Must(t, publisher.Publish("jobs", []byte(strconv.Itoa(n))))
		testenv.Eventually(t, "the job in the queue", func() bool {
			pending, _ := sub.Pending()
			return pending == n
		})
		testenv.Must(t, g.nc.Barrier(func() { seen <- handled.Load() }))
	}
	addJobAndBarrier(1)
	own.Kill(t)
	addJobAndBarrier(2)
	g.events.Nth(t, connection.EventResumed, 1)
	g.awaitProtected()
	close(proceed)
	for want := int64(1); want <= 2; want++ {
		if got := testenv.Await(t, "the barrier", seen); got < want {
			t.Errorf("a barrier has run after %d jobs, want %d", got, want)
		}
	}
}
