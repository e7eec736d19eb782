package broker

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/virtualtime"
)

func TestCallLimit(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name  string
		cpus  int
		calls []time.Duration // their CPU times
		idle  int
		want  int
	}{
		{"the first call runs alone", 2, nil, 0, 1},
		{"unless it is idle", 2, nil, 1, 64},
		{"a database", 2, []time.Duration{ms}, 0, 64},
		{"a hash", 2, []time.Duration{200 * ms}, 0, 3},
		{"a hash on more CPUs", 16, []time.Duration{200 * ms}, 0, 21},
		{"a very slow hash", 1, []time.Duration{time.Minute}, 0, 1},
		{"calls that hang take no place of others", 2, []time.Duration{200 * ms}, 5, 8},
		{"but count for the maximum", 2, []time.Duration{200 * ms}, 62, 64},
		{"a hash after quick calls", 2, []time.Duration{0, 0, 100 * ms}, 0, 6},
		{"a quick call among hashes", 2, []time.Duration{200 * ms, 0}, 0, 3},
		{"a single costly call is soon forgotten", 2, append([]time.Duration{50 * ms}, make([]time.Duration, 15)...), 0, 64},
	} {
		l := callLimit{cpus: c.cpus}
		for _, cpuTime := range c.calls {
			l.recordEnd(cpuTime, false)
		}
		for range c.idle {
			l.recordIdle()
		}
		if got := l.calls(); got != c.want {
			t.Errorf("%s: %d calls, want %d", c.name, got, c.want)
		}
	}
}

// sharedCPUs is a Login that waits for a query, and then computes on CPUs that all its calls share.
type sharedCPUs struct {
	query, cpuTime time.Duration
	cpus           float64
	computing      atomic.Int32
	newCall        chan *atomic.Int64 // passes the CPU time of a call from newClock to Login
}

func (s *sharedCPUs) newClock() (cpuClock, error) {
	used := new(atomic.Int64)
	s.newCall <- used
	return func() time.Duration { return time.Duration(used.Load()) }, nil
}

func (s *sharedCPUs) Login(_ context.Context, c *Credentials) (*User, error) {
	used := <-s.newCall
	time.Sleep(s.query)
	s.computing.Add(1)
	defer s.computing.Add(-1)
	const slice = 10 * time.Millisecond
	for range s.cpuTime / slice {
		time.Sleep(time.Duration(float64(slice) * float64(max(s.computing.Load(), 2)) / s.cpus))
		used.Add(int64(slice))
	}
	return &User{Name: c.User}, nil
}

// The broker counts on two CPUs. The clients wait 2 s for a login, and 2 s between their attempts, as nats.go does.
func TestCrowdLogsIn(t *testing.T) {
	const ms, timeout = time.Millisecond, 2 * time.Second
	for _, c := range []struct {
		name                   string
		cpus                   float64
		query, cpuTime, within time.Duration
	}{
		{"a hash", 2, 0, 100 * ms, 10 * time.Second},
		{"a query and a slow hash", 2, 50 * ms, 200 * ms, 20 * time.Second},
		{"a container with half a CPU", 0.5, 50 * ms, 200 * ms, 90 * time.Second},
		{"a database", 2, 50 * ms, 0, 100 * ms},
		{"a slow database", 2, time.Second, 0, time.Second + callBudget},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			login := &sharedCPUs{query: c.query, cpuTime: c.cpuTime, cpus: c.cpus, newCall: make(chan *atomic.Int64, 1)}
			b := newBroker(Config{Login: login}.WithDefaults(), explicitFields{})
			b.logins.calls = newLoginCalls(b.log, 2, login.newClock)
			<-login.newCall
			l, begun := b.settings.Load().logins, time.Now()
			var connected atomic.Int32
			var clients sync.WaitGroup
			for range 60 {
				clients.Go(func() {
					for time.Since(begun) < c.within {
						deadline := time.Now().Add(timeout)
						_, err := b.logins.checkInTurn(l, &Credentials{User: "app"}, slowCall, deadline)
						if err == nil && time.Now().Before(deadline) && time.Since(begun) <= c.within {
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

func newStoppedClock() (cpuClock, error) { return func() time.Duration { return 0 }, nil }

func TestCallsThatHangFreeTheirPlaces(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		calls := newLoginCalls(nil, 2, newStoppedClock)
		calls.update(func(l *callLimit) { l.recordEnd(200*time.Millisecond, false) })
		begun, answered := time.Now(), make(chan struct{})
		var hanging sync.WaitGroup
		for range 4 {
			if _, err := calls.slots.Await(false, begun.Add(time.Hour)); err != nil {
				t.Fatal(err)
			}
			hanging.Go(func() { calls.run(func() { <-answered }) })
		}
		if waited := time.Since(begun); waited != time.Second {
			t.Errorf("the fourth call has waited %v, want 1 s", waited)
		}
		close(answered)
		hanging.Wait()
		time.Sleep(time.Hour)
		if calls.limit.idle != 0 {
			t.Errorf("%d calls still count as idle", calls.limit.idle)
		}
	})
}

func TestClockCountsOnlyItsThread(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	waiting, err := newThreadClock()
	if errors.Is(err, errNoThreadClock) {
		t.Skip("UNSUPPORTED:", err)
	}
	testenv.Must(t, err)
	const work = 50 * time.Millisecond
	var other sync.WaitGroup
	other.Go(func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		computing, _ := newThreadClock()
		for computing() < work {
		}
		if waited := waiting(); waited >= work {
			t.Errorf("a thread that waits has used %v", waited)
		}
	})
	other.Wait()
}

func TestCPUTimeIsUnknown(t *testing.T) {
	for cause, warnings := range map[error]int{syscall.EPERM: 1, errNoThreadClock: 0} {
		var log bytes.Buffer
		calls := newLoginCalls(slog.New(slog.NewTextHandler(&log, nil)), 2, func() (cpuClock, error) { return nil, cause })
		made := 0
		for range 2 {
			calls.run(func() { made++ })
		}
		if made != 2 || calls.limit.calls() != maxLoginCalls || strings.Count(log.String(), "cannot measure") != warnings {
			t.Errorf("%v: %d calls were made, %d may run at once, and the log is %q", cause, made, calls.limit.calls(), log.String())
		}
	}
}
