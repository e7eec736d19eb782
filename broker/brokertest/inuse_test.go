package brokertest_test

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/protocol/kitreport"
)

// outage is a fault and its end.
type outage struct {
	begin, end func(*brokertest.Broker, testing.TB)
}

var outages = map[string]outage{
	"crash":           {(*brokertest.Broker).Crash, (*brokertest.Broker).Restart},
	"freeze":          {(*brokertest.Broker).Freeze, (*brokertest.Broker).Thaw},
	"black hole":      {blackHole(brokertest.Both), (*brokertest.Broker).Heal},
	"cut to broker":   {blackHole(brokertest.ToBroker), (*brokertest.Broker).Heal},
	"cut from broker": {blackHole(brokertest.FromBroker), (*brokertest.Broker).Heal},
}

func blackHole(d brokertest.Direction) func(*brokertest.Broker, testing.TB) {
	return func(b *brokertest.Broker, t testing.TB) { b.BlackHole(t, d) }
}

// wantConnected accepts StateSuspect: on a busy machine, a PONG can be late at any time.
func wantConnected(t *testing.T, b *brokertest.Broker, client connection.Reporter) {
	t.Helper()
	state := client.Report().Status.State
	if state != connection.StateConnected && state != connection.StateSuspect {
		t.Fatalf("after AwaitReconnect, the client is %v\n%s", state, b.Timeline())
	}
}

// Each round begins its fault right after AwaitReconnect, while the client may still close its other connections.
func TestClientIsConnectedAfterAwaitReconnect(t *testing.T) {
	for kind, start := range watchedClients {
		for name, o := range outages {
			t.Run(kind+","+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := brokertest.Start(t)
					client := start(t, b, "a", heartbeat.Default(), func(connection.Event) {})
					synctest.Wait()
					for range 3 {
						o.begin(b, t)
						b.AwaitStale(t)
						o.end(b, t)
						b.AwaitReconnect(t)
						wantConnected(t, b, client)
					}
				})
			})
		}
	}
}

// Without its report, the second publisher would look like a standby connection of the first one.
func TestIdleClientsWithOneNameAreAllAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		first := startPublisher(t, b, "a", heartbeat.Default(), func(connection.Event) {})
		second := startPublisher(t, b, "a", heartbeat.Default(), func(connection.Event) {})
		for range 2 {
			b.Crash(t)
			b.AwaitStale(t)
			b.Restart(t)
			b.AwaitReconnect(t)
			wantConnected(t, b, first)
			wantConnected(t, b, second)
		}
	})
}

// slowTrial connects to a broker in memory. Its second connection, the guard's trial login, reads slowly.
type slowTrial struct {
	broker *brokertest.Broker
	dials  int
}

func (s *slowTrial) InProcessConn() (net.Conn, error) {
	nc, err := s.broker.InProcessConn()
	s.dials++
	if s.dials == 2 {
		return slowConn{nc}, err
	}
	return nc, err
}

type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	defer time.Sleep(10 * time.Millisecond)
	return c.Conn.Read(b)
}

func TestTrialLoginIsNoReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		nc := connect(b.URL(), nats.InProcessServer(&slowTrial{broker: b}), guard.Option(guard.Config{}))
		defer nc.Close()
		synctest.Wait()
		b.AwaitConnect(t).BlackHole(t, brokertest.Both) // new connections work
		b.AwaitReconnect(t)
		wantConnected(t, b, guard.Client(nc))
	})
}

func TestAwaitReconnectWaitsUntilAConnectionIsInUse(t *testing.T) {
	for _, state := range []kitreport.State{kitreport.Connecting, kitreport.Standby} {
		t.Run(string(state), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				scripted(t, b, "a")
				b.Reset(t)
				next := scripted(t, b, "a")
				kitreport.Send(next.Conn, kitreport.Port{}, state)
				r := &recorder{TB: t}
				r.run(func(r testing.TB) { b.AwaitReconnect(r, brokertest.Within(time.Second)) })
				if !strings.Contains(r.text.String(), `"a" (connection 2) has logged in, but does not use that connection`) {
					t.Errorf("AwaitReconnect reports %q", r.text.String())
				}
				kitreport.Send(next.Conn, kitreport.Port{}, kitreport.InUse)
				b.AwaitReconnect(t)
			})
		})
	}
}

func TestStandbyWithTheSubscriptionsIsAReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		scripted(t, b, "a").subscribe("orders")
		b.AwaitConnect(t).Crash(t)
		startStandby(t, b).subscribe("orders")
		b.AwaitReconnect(t, brokertest.Within(time.Second))
		b.Reset(t)
		if passes(t, func(t testing.TB, within brokertest.Bound) { b.AwaitReconnect(t, within) }) {
			t.Error("it passed although the client has lost both connections")
		}
	})
}

func TestIdleStandbyNeedsNoReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		scripted(t, b, "a")
		startStandby(t, b)
		b.Reset(t)
		scripted(t, b, "a")
		b.AwaitReconnect(t, brokertest.Within(time.Second))
	})
}

// A subscriber keeps its standby connection for a while after a doubt, and does not replace it.
func TestStandbyWithSubscriptionsNeedsNoReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		scripted(t, b, "a").subscribe("orders")
		b.Freeze(t)
		b.Thaw(t)
		startStandby(t, b).subscribe("orders")
		b.AwaitReconnect(t)
		b.Reset(t)
		scripted(t, b, "a").subscribe("orders")
		b.AwaitReconnect(t, brokertest.Within(time.Second))
	})
}

// A full queue can stop a client's reader before the PONG that ends its reconnect.
func TestConnectionWithMessagesIsInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		scripted(t, b, "a").subscribe("orders")
		b.Reset(t)
		next := scripted(t, b, "a")
		kitreport.Send(next.Conn, kitreport.Port{}, kitreport.Connecting)
		next.subscribe("orders")
		if passes(t, func(t testing.TB, within brokertest.Bound) { b.AwaitReconnect(t, within) }) {
			t.Error("it passed before the first message")
		}
		b.Publish(t, "orders", nil)
		b.AwaitReconnect(t, brokertest.Within(time.Second))
	})
}

// startStandby makes a standby connection of the client "a".
func startStandby(t *testing.T, b *brokertest.Broker) *rawClient {
	c := scripted(t, b, "a")
	kitreport.Send(c.Conn, kitreport.Port{}, kitreport.Standby)
	return c
}
