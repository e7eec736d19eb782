package proxy

import (
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testenv/virtualtime"
	"vigil/internal/testkit/memnet"
)

// With default settings, the proxy keeps a stale connection while no server answers.

const keptAddress = "127.0.0.2:4222"

// keptSession is a client that has subscribed to "a" through the proxy, at its only broker.
type keptSession struct {
	*running
	network *memnet.Network
	client  *rawconn.Conn
}

func withKeptSession(t *testing.T, test func(*testing.T, *keptSession)) {
	virtualtime.Test(t, func(t *testing.T) {
		s := &keptSession{network: memnet.New()}
		s.startBroker(t)
		s.running = start(t, Config{Servers: "nats://" + keptAddress, Heartbeat: heartbeat.Default(), network: s.network})
		s.connect(t)
		test(t, s)
	})
}

// startBroker starts a broker with long timers, because they continue during a Freeze.
func (s *keptSession) startBroker(t *testing.T) {
	l, err := s.network.Listen(keptAddress)
	testenv.Must(t, err)
	cfg := broker.Config{Listener: l, PingInterval: time.Hour, WriteDeadline: time.Hour}
	b := testenv.MustGet[*broker.Broker](t)(broker.Start(cfg))
	t.Cleanup(func() { _ = b.Shutdown(t.Context()) }) // that context is done, so the broker does not wait
}

func (s *keptSession) connect(t *testing.T) {
	s.client = s.dial(t)
	s.client.Exchange(t, hello+"SUB a 1\r\nPING\r\n", "PONG")
}

// publishFor publishes a message every 5 s, and returns their number.
func (s *keptSession) publishFor(t *testing.T, length time.Duration) (count int) {
	for range length / (5 * time.Second) {
		testenv.Must(t, s.client.Send(pub("a", 1)))
		count++
		time.Sleep(5 * time.Second)
	}
	return count
}

// wantMessages checks how many messages arrive before the PONG of a new PING.
func (s *keptSession) wantMessages(t *testing.T, want int) {
	t.Helper()
	testenv.Must(t, s.client.Send("PING\r\n"))
	if got := strings.Count(awaitLine(t, s.client, "PONG"), "MSG a"); got != want {
		t.Errorf("%d of %d messages have arrived", got, want)
	}
}

func TestLongSilenceCostsNothing(t *testing.T) {
	for name, fault := range map[string]struct{ begin, end func(*memnet.Network, string) }{
		"hang":   {(*memnet.Network).Freeze, (*memnet.Network).Thaw},
		"outage": {(*memnet.Network).Cut, (*memnet.Network).Heal},
	} {
		t.Run(name, func(t *testing.T) {
			withKeptSession(t, func(t *testing.T, s *keptSession) {
				fault.begin(s.network, keptAddress)
				count := s.publishFor(t, 10*time.Minute)
				fault.end(s.network, keptAddress)
				s.wantMessages(t, count)
				if e := s.events.Next(t, connection.EventResumed); e.Deaf() > 0 {
					t.Errorf("%v, want no deaf window", e)
				}
			})
		})
	}
}

// The client's connection ends only when a new broker answers.
func TestHungServerIsReplaced(t *testing.T) {
	withKeptSession(t, func(t *testing.T, s *keptSession) {
		s.network.Freeze(keptAddress)
		s.publishFor(t, 3*time.Minute)
		s.awaitClients(t, 1)
		s.network.Vanish(keptAddress)
		s.startBroker(t)
		readRest(t, s.client)
		s.connect(t)
		inBackground(func() { countLines(s.client, "") }) // answers the PINGs, which the proxy needs for its report
		if e := s.awaitReconnect(t); e.Deaf() < 3*time.Minute {
			t.Errorf("%v, want a deaf window for the whole hang", e)
		}
	})
}
