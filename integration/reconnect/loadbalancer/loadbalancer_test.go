//go:build slow

// Package loadbalancer_test tests subscribers behind a real HAProxy, while one of three nats-servers fails.
// This command also checks the times, and prints the table of docs/dev/LAB.md:
//
//	VIGIL_TEST=long go test -tags slow -v ./integration/reconnect/loadbalancer
package loadbalancer_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

func TestMain(m *testing.M) { cluster.Main(m, len(scenarios)+1) }

const (
	detection   = 2 * time.Second
	defaultWait = 5 * time.Second
	setWait     = 10 * time.Second
	shortPause  = 4 * time.Second // the default wait outlasts it
	longPause   = 8 * time.Second // only setWait outlasts it

	// maxChange allows for several attempts that reach the failed server, at 0.5 s each. An unwanted defaultWait exceeds it.
	maxChange = 3 * time.Second
)

var clients = []client{
	{library: plainNATS},
	{library: tunedNATS},
	{library: guarded},
	{library: proxied},
	{library: vigil},
	{library: guarded, pausedWait: setWait},
	{library: proxied, pausedWait: setWait},
	{library: vigil, pausedWait: setWait},
	{library: guarded, pausedWait: -1},
	{library: proxied, pausedWait: -1},
	{library: vigil, pausedWait: -1},
	{library: guardSubscribe},
	{library: redundant},
	{library: guardSubscribe, pausedWait: setWait},
	{library: redundant, pausedWait: setWait},
	{library: plainNATS, checks: closingChecks},
	{library: guarded, pausedWait: time.Minute, checks: closingChecks},
	{library: proxied, pausedWait: time.Minute, checks: closingChecks},
	{library: vigil, pausedWait: time.Minute, checks: closingChecks},
}

var scenarios = []scenario{
	{},
	{pause: shortPause},
	{pause: longPause},
	{isAnnounced: true},
	{isAnnounced: true, pause: shortPause},
	{isAnnounced: true, pause: longPause},
}

func TestBehindHAProxy(t *testing.T) {
	haproxy := findHAProxy(t)
	columns := make([]column, len(scenarios))
	t.Cleanup(func() { t.Log(table(columns)) }) // after the parallel subtests
	for i, s := range scenarios {
		t.Run(s.String(), func(t *testing.T) {
			if s.pause == longPause {
				testenv.NeedLong(t)
			}
			t.Parallel()
			for run := range testenv.Pick(1, 1, 3) {
				t.Run(fmt.Sprint(run), func(t *testing.T) { columns[i] = append(columns[i], measure(t, haproxy, s)) })
			}
		})
	}
}

// scenario is a fault of the subscribers' server.
type scenario struct {
	isAnnounced bool          // the servers announce addresses at which the clients reach them without HAProxy
	pause       time.Duration // 0 means a power loss
}

func (s scenario) isPowerLoss() bool { return s.pause == 0 }

func (s scenario) String() string {
	addresses := "one address"
	if s.isAnnounced {
		addresses = "announced"
	}
	if s.isPowerLoss() {
		return addresses + ": power loss"
	}
	return fmt.Sprintf("%s: pause of %g s", addresses, s.pause.Seconds())
}

// wait returns how long the guard, the proxy or Vigil's subscriber must wait after the detection.
func (s scenario) wait(c client) time.Duration {
	switch {
	case c.usesTwoServers():
		return 0
	case c.pausedWait != 0:
		return max(c.pausedWait, 0)
	case s.isAnnounced:
		return defaultWait
	default: // another server at the same address looks like a restart
		return 0
	}
}

// staysStale reports whether c never receives again. nats.go needs minutes to detect a dead server.
func (s scenario) staysStale(c client) bool {
	return s.isPowerLoss() && c.library == plainNATS && c.checks != closingChecks
}

// mustLeave reports whether c must receive from another server while the fault lasts.
func (s scenario) mustLeave(c client) bool {
	switch {
	case s.isPowerLoss():
		return !s.staysStale(c)
	case c.library == plainNATS || c.library == tunedNATS:
		return false
	default:
		return detection+s.wait(c) < s.pause
	}
}

// check compares a result with the manual's rules. A busy machine lengthens gaps, so only the long run limits them closely.
func (s scenario) check(c client, got result) error {
	wait := s.wait(c)
	switch {
	case s.staysStale(c) && !got.isStale:
		return errors.New("want a stale connection")
	case c.library == plainNATS && !s.isPowerLoss() && got.missed > 0:
		return errors.New("want a pause that costs nats.go no message")
	case c.library == plainNATS || c.library == tunedNATS:
		return nil
	case c.usesTwoServers() && got.missed > 0:
		return errors.New("want no missed message at two servers")
	case c.checks == closingChecks && s.isPowerLoss():
		if got.gap >= wait {
			return errors.New("want an end of the wait when HAProxy closes the connection")
		}
	case got.missed > 0 && got.gap < wait:
		return fmt.Errorf("want a wait of %v before the change of servers", wait)
	case testenv.Long() && got.gap > detection+wait+maxChange:
		return fmt.Errorf("want messages again within %v after a wait of %v", maxChange, wait)
	}
	return nil
}
