//go:build slow

package brokertest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// briefly is the limit of a wait that must fail.
var briefly = brokertest.Within(moment)

func TestClusterKnowsAwaitedSubscriptions(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3)
	c := join(t, servers[0], "app")
	var ids []int
	for i := range 30 {
		subject := fmt.Sprint("prices.", i)
		c.say(fmt.Sprintf("SUB %s p%d\r\n", subject, i))
		servers[i%3].AwaitSubscribers(t, subject, 1)
		if i%10 == 9 {
			servers[1].Restart(t)
		}
		ids = append(ids, servers[1].Publish(t, subject, nil))
		c.want(fmt.Sprintf("MSG %s p%d 0\r\n\r\n", subject, i))
	}
	lost := servers[2].Publish(t, "prices.none", nil)
	for _, b := range servers {
		if got := b.Missed("prices.>"); !slices.Equal(got, []int{lost}) {
			t.Errorf("missed %v, want only %d", got, lost)
		}
		b.AssertDelivered(t, "prices.>", append(ids, lost))
		wantFailure(t, fmt.Sprint("missing ", lost), func(t testing.TB) { b.AssertDelivered(t, "prices.>", ids) })
	}
}

func TestWaitsFollowAClientToAnotherServer(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*brokertest.Broker, testing.TB){"Crash": (*brokertest.Broker).Crash, "Freeze": (*brokertest.Broker).Freeze} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := natstest.StartCluster(t, 2)
			join(t, servers[0], "app")
			fault(servers[0], t)
			stranger := join(t, servers[1], "stranger")
			for _, b := range servers {
				wantFailure(t, `1 did not: "app"`, func(t testing.TB) { b.AwaitStale(t, briefly) })
				wantFailure(t, `1 is not: "app"`, func(t testing.TB) { b.AwaitReconnect(t, briefly) })
			}
			wantFailure(t, "no such client", func(t testing.TB) { servers[1].AwaitSubscribers(t, "orders.>", 1, briefly, brokertest.By("app")) })

			moved := join(t, servers[1], "app") // and the old connection stays open
			for _, b := range servers {
				b.AwaitStale(t)
				if r := b.AwaitReconnect(t); r.Noticed <= 0 || r.Back < r.Noticed {
					t.Errorf("noticed after %v, back after %v", r.Noticed, r.Back)
				}
				if text := b.Timeline(); strings.Contains(text, "not noticed") || !strings.Contains(text, "server-1      "+name) {
					t.Errorf("the timeline is:\n%s", text)
				}
			}
			moved.wantMessage(servers[1], "after the move")
			stranger.want(message("after the move"))
		})
	}
}

func TestMoveMustBeWithinTheLimit(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 2)
	join(t, servers[0], "app")
	servers[0].Kill(t)
	moved := join(t, servers[1], "app")
	wantFailure(t, "and the limit is 1µs", func(t testing.TB) { servers[0].AwaitReconnect(t, brokertest.Within(time.Microsecond)) })
	servers[0].AwaitReconnect(t, brokertest.Within(testTimeout))
	servers[0].AwaitConnect(t).Kill(t) // the connection is at the other server
	moved.wantFIN()
}

// Of two equal clients, one has moved. Its new connection must not count for both.
func TestEqualClientsMoveEachByItself(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 2)
	join(t, servers[0], "app")
	quick := join(t, servers[0], "app")
	servers[0].AwaitSubscribers(t, "orders.>", 2)
	servers[0].Crash(t)
	join(t, servers[1], "app")
	stale := func(t testing.TB) { servers[0].AwaitStale(t, briefly) }
	wantFailure(t, "1 did not", stale)
	quick.Conn.Close()
	wantFailure(t, "1 did not", stale)
}

// A client that is subscribed at two servers makes its second connection the first one, and opens a new second one.
func TestSecondConnectionTakesOver(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 3)
	first := join(t, servers[0], "app")
	second := join(t, servers[1], "app")
	first.say("SUB jobs 2\r\n")
	servers[0].AwaitSubscribers(t, "jobs", 1)
	servers[0].AwaitSubscribers(t, "orders.>", 2)
	servers[0].Kill(t)
	second.say("SUB jobs 2\r\n")
	wantFailure(t, "1 is not", func(t testing.TB) { servers[0].AwaitReconnect(t, briefly) })
	join(t, servers[2], "app")
	servers[0].AwaitReconnect(t)
}

func TestPermanentSecondLineIsAwaited(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 2)
	sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), servers[0].URL(), subscriber.Config{}))
	defer sub.Close()
	testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("orders.>", subscriber.Redundant()))
	servers[0].AwaitSubscribers(t, "orders.>", 2)
	servers[1].Kill(t)
	wantFailure(t, "1 is not", func(t testing.TB) { servers[1].AwaitReconnect(t, briefly) })
}

// A replica at a healthy server reconnects. That is not the move of the replica at the crashed server.
func TestReconnectOfAReplicaIsNoMove(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 2)
	join(t, servers[0], "app")
	healthy := join(t, servers[1], "app")
	servers[0].AwaitSubscribers(t, "orders.>", 2)
	servers[0].Crash(t)
	healthy.Conn.Close()
	again := join(t, servers[1], "app")
	again.say("PING\r\n") // its PONG shows that the SUB was accepted
	again.want("PONG\r\n")
	wantFailure(t, "1 did not", func(t testing.TB) { servers[0].AwaitStale(t, briefly) })
	join(t, servers[1], "app")
	servers[0].AwaitStale(t)
}

func TestEachServerKeepsItsFault(t *testing.T) {
	t.Parallel()
	servers := natstest.StartCluster(t, 2)
	join(t, servers[0], "a")
	join(t, servers[1], "b")
	servers[0].Kill(t)
	join(t, servers[1], "a")
	servers[1].Client("b").Reset(t)
	for _, b := range servers {
		b.AwaitReconnect(t, brokertest.By("a"))
		wantFailure(t, `1 is not: "b"`, func(t testing.TB) { b.AwaitReconnect(t, briefly) })
	}
	join(t, servers[1], "b")
	if r := servers[0].AwaitReconnect(t); !strings.HasPrefix(r.Fault, "Kill") {
		t.Errorf("the times are those of %q", r.Fault)
	}
	wantFailure(t, "and the limit is 1µs", func(t testing.TB) { servers[0].AwaitReconnect(t, brokertest.Within(time.Microsecond)) })
}
