package brokertest

import (
	"testing"
	"time"

	"vigil/internal/testkit/faultproxy"
)

// faults has the methods that begin and end faults, for the whole broker or for one client.
//
// Crash, Kill, Reset and CutAt affect only existing connections. So for one client, they fail the test
// if the client is not connected. The other faults also affect later connections.
type faults struct {
	proxy *faultproxy.Proxy
	scope faultproxy.Scope
}

// Crash makes the broker vanish, as if its machine had lost power: connections stay open, but nothing
// arrives on them any more. New connections are accepted, but get no answer; with Config.DropPackets
// they are not even accepted. [Broker.Restart] ends the fault.
//
// For one client, only its present connection is lost, and Heal ends the fault.
func (s *faults) Crash(t testing.TB) {
	t.Helper()
	check(t, s.proxy.Crash(s.scope))
}

// Kill stops the broker as SIGKILL does: its connections are closed (FIN), and new ones are refused
// until [Broker.Restart]. For one client, only its connections are closed, and the broker continues to
// run.
func (s *faults) Kill(t testing.TB) {
	t.Helper()
	check(t, s.proxy.Kill(s.scope))
}

// Reset resets the connections (RST). Clients can connect again at once.
func (s *faults) Reset(t testing.TB) {
	t.Helper()
	check(t, s.proxy.Reset(s.scope))
}

// Freeze stops the broker as SIGSTOP does: new connections and data are accepted, but clients get no
// answer until Thaw. Unlike after SIGSTOP, the broker's timers continue: for example, PINGs that it sends
// meanwhile arrive after Thaw.
func (s *faults) Freeze(t testing.TB) {
	t.Helper()
	check(t, s.proxy.Freeze(s.scope))
}

// Thaw ends Freeze.
func (s *faults) Thaw(t testing.TB) {
	t.Helper()
	check(t, s.proxy.Thaw(s.scope))
}

// BlackHole holds back all data in one direction or in both, until Heal. The connections stay open.
// After Heal the data arrives late, as it does when TCP sends lost packets again.
func (s *faults) BlackHole(t testing.TB, d Direction) {
	t.Helper()
	check(t, s.proxy.BlackHole(s.scope, d))
}

// Latency delays all data by d in each direction. Heal ends the delay, and so does Latency with 0.
func (s *faults) Latency(t testing.TB, d time.Duration) {
	t.Helper()
	check(t, s.proxy.Latency(s.scope, d))
}

// Bandwidth limits the speed of each connection, in each direction. Heal ends the limit, and so does
// Bandwidth with 0.
func (s *faults) Bandwidth(t testing.TB, bytesPerSecond int) {
	t.Helper()
	check(t, s.proxy.Bandwidth(s.scope, bytesPerSecond))
}

// SlowReader limits how fast each client reads from the broker. Further data is queued in the broker.
// If too much is queued, the broker closes the connection of this slow consumer. Heal ends the limit,
// and so does SlowReader with 0.
//
// The broker answers a new subscription after the queued data. If AwaitSubscribers or AwaitReconnect needs that
// answer, the kit takes the data from the broker and queues it itself. The client gets it no sooner, but it no
// longer counts for the broker's limit.
func (s *faults) SlowReader(t testing.TB, bytesPerSecond int) {
	t.Helper()
	check(t, s.proxy.SlowReader(s.scope, bytesPerSecond))
}

// CutAt closes each connection (FIN) when exactly n more bytes were sent to the client. This may be in
// the middle of a message. New connections are not affected.
func (s *faults) CutAt(t testing.TB, n int64) {
	t.Helper()
	check(t, s.proxy.CutAt(s.scope, n))
}

// Heal ends BlackHole, Latency, Bandwidth and SlowReader. Heal of the broker also ends RefuseConnects
// and AcceptAndSayNothing. Heal of one client also ends Crash, by resetting the lost connection.
//
// Only Thaw ends Freeze. Heal of one client does not end faults of the broker, and Heal of the broker
// does not end faults of single clients.
func (s *faults) Heal(t testing.TB) {
	t.Helper()
	check(t, s.proxy.Heal(s.scope))
}

// check fails the test if err is not nil.
func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("brokertest: %v", err)
	}
}
