package broker

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv/virtualtime"
)

func TestCallLimit(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name    string
		cpus    int
		calls   []time.Duration // their CPU times
		overdue int
		want    int
	}{
		{"the first call runs alone", 2, nil, 0, 1},
		{"unless it is overdue", 2, nil, 1, 64},
		{"a database", 2, []time.Duration{ms}, 0, 64},
		{"a hash", 2, []time.Duration{200 * ms}, 0, 5},
		{"a hash on more CPUs", 16, []time.Duration{200 * ms}, 0, 40},
		{"a very slow hash", 1, []time.Duration{time.Minute}, 0, 2},
		{"calls that hang take no place of others", 2, []time.Duration{200 * ms}, 5, 10},
		{"but count for the maximum", 2, []time.Duration{200 * ms}, 62, 64},
		{"a hash after quick calls", 2, []time.Duration{0, 0, 100 * ms}, 0, 10},
		{"a quick call among hashes", 2, []time.Duration{200 * ms, 0}, 0, 5},
		{"a single costly call is soon forgotten", 2, append([]time.Duration{50 * ms}, make([]time.Duration, 10)...), 0, 64},
	} {
		l := callLimit{cpus: c.cpus}
		for _, cpuTime := range c.calls {
			l.recordEnd(cpuTime, false)
		}
		for range c.overdue {
			l.recordOverdue()
		}
		if got := l.calls(); got != c.want {
			t.Errorf("%s: %d calls, want %d", c.name, got, c.want)
		}
	}
}

// sharedCPUs is a Login that waits for a query, and then computes on two CPUs that all its calls share. It is also the
// clock of their threads.
type sharedCPUs struct {
	query, cpuTime time.Duration
	computing      atomic.Int32
	justUsed       atomic.Int64 // by the call that has just returned
}

func (s *sharedCPUs) Login(_ context.Context, c *Credentials) (*User, error) {
	time.Sleep(s.query)
	s.computing.Add(1)
	defer s.computing.Add(-1)
	const slice = 10 * time.Millisecond
	for range s.cpuTime / slice {
		time.Sleep(slice * time.Duration(max(s.computing.Load(), 2)) / 2)
	}
	s.justUsed.Add(int64(s.cpuTime))
	return &User{Name: c.User}, nil
}

func (s *sharedCPUs) threadTime() (time.Duration, error) {
	return time.Duration(s.justUsed.Swap(0)), nil
}

// The clients wait 2 s for a login, and 2 s between their attempts, as nats.go does.
func TestCrowdLogsIn(t *testing.T) {
	const ms, timeout = time.Millisecond, 2 * time.Second
	for _, c := range []struct {
		name                   string
		query, cpuTime, within time.Duration
	}{
		{"a hash", 0, 100 * ms, 10 * time.Second},
		{"a query and a slow hash", 50 * ms, 200 * ms, 20 * time.Second},
		{"a database", 50 * ms, 0, 100 * ms},
		{"a slow database", time.Second, 0, time.Second + callBudget},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			login := &sharedCPUs{query: c.query, cpuTime: c.cpuTime}
			b := newBroker(Config{Login: login}.WithDefaults(), explicitFields{})
			b.logins.calls = newLoginCalls(b.log, 2, login.threadTime)
			l, begun := b.settings.Load().logins, time.Now()
			var connected atomic.Int32
			var clients sync.WaitGroup
			for n := range 60 {
				clients.Go(func() {
					time.Sleep(time.Duration(n) * time.Microsecond) // so no two calls return at the same moment
					for time.Since(begun) < c.within {
						deadline := time.Now().Add(timeout)
						_, err := b.logins.checkInTurn(l, &Credentials{User: "app"}, slowCall, deadline)
						if err == nil && time.Now().Before(deadline) && time.Since(begun) <= c.within+ms {
							connected.Add(1)
							return
						}
						time.Sleep(time.Until(deadline.Add(timeout)))
					}
				})
			}
			clients.Wait()
			if connected.Load() != 60 {
				t.Errorf("%s: %d of 60 clients are connected after %v", c.name, connected.Load(), c.within)
			}
		})
	}
}

func TestCallsThatHangFreeTheirPlaces(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		calls := newLoginCalls(nil, 2, func() (time.Duration, error) { return 0, nil })
		calls.update(func(l *callLimit) { l.recordEnd(200*time.Millisecond, false) })
		begun, answered := time.Now(), make(chan struct{})
		var hanging sync.WaitGroup
		for range 6 {
			if _, err := calls.slots.Await(false, begun.Add(time.Hour)); err != nil {
				t.Fatal(err)
			}
			hanging.Go(func() { calls.run(func() { <-answered }) })
		}
		if waited := time.Since(begun); waited != 2*time.Second {
			t.Errorf("the sixth call has waited %v, want 2 s", waited)
		}
		close(answered)
		hanging.Wait()
		time.Sleep(time.Hour)
		if calls.limit.overdue != 0 {
			t.Errorf("%d calls still count as overdue", calls.limit.overdue)
		}
	})
}

func TestOnlyTheCPUTimeOfACallCounts(t *testing.T) {
	if _, err := threadTime(); errors.Is(err, errNoThreadTime) {
		t.Skip("UNSUPPORTED:", err)
	}
	const work = 50 * time.Millisecond
	calls := newLoginCalls(nil, 2, threadTime)
	compute := func() {
		begun, _ := threadTime()
		for now := begun; now-begun < work; now, _ = threadTime() {
		}
	}
	var computed time.Duration
	waited := calls.measure(func() {
		var other sync.WaitGroup
		other.Go(func() { computed = calls.measure(compute) })
		other.Wait()
	})
	if computed < work || waited >= work {
		t.Errorf("a call that computes for %v has used %v, and one that waits for it %v", work, computed, waited)
	}
}

func TestCPUTimeIsUnknown(t *testing.T) {
	for cause, warnings := range map[error]int{syscall.EPERM: 1, errNoThreadTime: 0} {
		var log bytes.Buffer
		calls := newLoginCalls(slog.New(slog.NewTextHandler(&log, nil)), 2, func() (time.Duration, error) { return 0, cause })
		for range 2 {
			if got := calls.limit.calls(); got != maxLoginCalls {
				t.Errorf("%v: %d calls", cause, got)
			}
			calls.run(func() {})
		}
		if strings.Count(log.String(), "cannot measure") != warnings {
			t.Errorf("%v: the log is %q", cause, log.String())
		}
	}
}
