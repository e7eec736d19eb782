//go:build slow

package twoservers_test

import (
	"testing"

	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// startOwnFeed publishes numbered messages on the connection of the client under test.
func (c *client) startOwnFeed(subject string) *feed {
	c.t.Helper()
	pub, err := publisher.From(c.Subscriber)
	testenv.Must(c.t, err)
	ctx := patient(c.t)
	return startFeed(c.t, usualGap/4, func(n int) error { return pub.Publish(ctx, subject, payload(n, 16)) })
}

// subscribeToOthers subscribes to numbers.*, and fails the test if a message of numbers.own arrives.
func (c *client) subscribeToOthers(opts ...subscriber.Option) *receiver {
	c.t.Helper()
	r := &receiver{t: c.t}
	var err error
	r.Subscription, err = c.SubscribeFunc("numbers.*", func(m *subscriber.Msg) {
		if m.Subject == "numbers.own" {
			c.t.Errorf("the client received its own message %d", numberOf(m.Data))
			return
		}
		r.record(m.Data)
	}, opts...)
	testenv.Must(c.t, err)
	return r
}

func TestNoEchoInFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, natstest.Config{})
	cl := c.connectForFailover(c.urls(), subscriber.Config{NoEcho: true})
	r := cl.subscribeToOthers(subscriber.Redundant())
	own := cl.startOwnFeed("numbers.own")
	main, second := cl.awaitProtected()
	f := c.feed(c.other(main, second), "numbers.other")
	r.awaitMore(10)

	main.Crash(t)
	cl.awaitFailover(main)
	own.stop()
	r.awaitMore(10)
	r.wantAll(f.stop())
	cl.wantNo(subscriber.EventLinesDiffer)
}

// This test is not parallel: a move has a deaf window unless the lines are in step within 2 s. On a
// busy machine, the clusters of other tests can delay a single round trip by most of that time.
func TestNoEchoInLameDuckMode(t *testing.T) {
	for name, opts := range map[string][]subscriber.Option{"default": nil, "Redundant": {subscriber.Redundant()}} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, 3, natstest.Config{})
			main := c.brokers[0]
			witness := listen(t, c.direct(c.brokers[2]), "numbers.own", "")
			testenv.Eventually(t, "the witness", func() bool { return natstest.Server(t, main).GlobalAccount().SubscriptionInterest("numbers.own") })
			cl := c.connect(main.URL(), subscriber.Config{NoEcho: true, Heartbeat: patientHeartbeat})
			r := cl.subscribeToOthers(opts...)
			own, f := cl.startOwnFeed("numbers.own"), c.feed(c.brokers[2], "numbers.other")
			r.awaitMore(5)

			main.LameDuck(t)
			if e := cl.awaitMove(main); e.Deaf() != 0 {
				t.Errorf("the deaf window is %v, want none", e.Deaf())
			}
			r.awaitMore(5)
			witness.wantEachOnce(own.stop())
			r.awaitMore(5)
			r.wantAll(f.stop())
		})
	}
}

// The client's own messages must go to the other member of its queue group, also while the client is at two servers.
func TestNoEchoInLameDuckModeWithQueueGroup(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, natstest.Config{})
	main := c.brokers[0]
	member := listen(t, c.direct(c.brokers[1]), "numbers.own", "workers")
	testenv.Eventually(t, "the other member", func() bool { return natstest.Server(t, main).GlobalAccount().SubscriptionInterest("numbers.own") })
	cl := c.connect(main.URL(), subscriber.Config{NoEcho: true, Heartbeat: patientHeartbeat})
	cl.subscribeToOthers(subscriber.Queue("workers"))
	own := cl.startOwnFeed("numbers.own")
	member.awaitMore(10)

	main.LameDuck(t)
	if e := cl.awaitMove(main); e.QueueGroupsAtRisk {
		t.Error("QueueGroupsAtRisk is set after an orderly move")
	}
	member.awaitMore(20)
	member.wantEachOnce(own.stop())
}
