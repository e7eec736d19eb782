package brokertest_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
)

// worker returns a client in memory with that name and a subscription, perhaps in a queue group.
func worker(t *testing.T, b *brokertest.Broker, name, subject string) *rawClient {
	t.Helper()
	c := scripted(t, b, name)
	c.subscribe(subject)
	return c
}

// wantNamed checks that a wait fails, and that of the clients a, b and c its first line names exactly
// those in names. It returns that line.
func wantNamed(t *testing.T, names string, wait func(t testing.TB, bounds ...brokertest.Bound), bounds ...brokertest.Bound) string {
	t.Helper()
	r := &recorder{TB: t}
	r.run(func(r testing.TB) { wait(r, append(bounds, brokertest.Within(time.Second))...) })
	first, _, _ := strings.Cut(r.text.String(), "\n")
	var named []string
	for _, name := range []string{"a", "b", "c"} {
		if strings.Contains(first, `"`+name+`" (`) {
			named = append(named, name)
		}
	}
	if !r.failed || !slices.Equal(named, strings.Fields(names)) {
		t.Errorf("failed: %t, names %q, want %q: %s", r.failed, named, names, first)
	}
	return first
}

// AwaitReconnect waits for all connections that faults have affected. Its error names the missing
// clients and no others.
func TestEachConnectionIsAwaited(t *testing.T) {
	testenv.NeedAll(t)
	const orders = "orders.>"
	for name, script := range map[string]func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)){
		"one never comes back": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			for _, name := range []string{"a", "b", "c"} {
				worker(t, b, name, orders)
			}
			b.Crash(t)
			wantNamed(t, "a b c", back)
			b.Restart(t)
			worker(t, b, "a", orders)
			worker(t, b, "c", orders)
			wantNamed(t, "b", back)
			wantNamed(t, "b", back, brokertest.By("b"))
			b.AwaitReconnect(t, brokertest.By("a"))
			worker(t, b, "b", orders)
			back(t)
		},
		"one comes back under another name": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			worker(t, b, "b", orders)
			b.Kill(t)
			b.Restart(t)
			worker(t, b, "a", orders)
			worker(t, b, "b-2", orders)
			if line := wantNamed(t, "b", back); !strings.Contains(line, `"b-2" (connection 4)`) {
				t.Errorf("the other name is missing: %s", line)
			}
		},
		"one had left before": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			gone := worker(t, b, "b", orders)
			gone.Conn.Close()
			b.Kill(t)
			b.Restart(t)
			wantNamed(t, "a", back)
			worker(t, b, "a", orders)
			back(t)
		},
		"a queue group": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			for range 3 {
				worker(t, b, "a", "orders.new w")
			}
			b.Kill(t)
			b.Restart(t)
			worker(t, b, "a", "orders.new w")
			worker(t, b, "a", "orders.new w")
			wantNamed(t, "a", back)
			forgetful := worker(t, b, "a", "orders.new")
			if line := wantNamed(t, "a", back); !strings.Contains(line, "not subscribed to orders.new in queue group w") {
				t.Errorf("the missing queue group is not named: %s", line)
			}
			forgetful.subscribe("orders.new w") // the broker ignores it, because the sid is in use
			wantNamed(t, "a", back)
			forgetful.say("SUB orders.new w 2\r\n")
			back(t)
		},
		"the broker flaps": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			worker(t, b, "b", orders)
			for range 3 { // a is quick, and b waits longer each time
				b.Kill(t)
				b.Restart(t)
				worker(t, b, "a", orders)
			}
			wantNamed(t, "b", back)
			worker(t, b, "b", orders)
			back(t)
		},
		"one after the other": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			worker(t, b, "b", orders)
			worker(t, b, "c", orders)
			b.Client("a").Kill(t)
			b.Client("b").Kill(t)
			worker(t, b, "b", orders)
			wantNamed(t, "a", back)
			again := worker(t, b, "a", orders)
			back(t)
			// A client that is back may leave again.
			again.Conn.Close()
			b.Client("c").Kill(t)
			worker(t, b, "c", orders)
			back(t)
		},
		"a fault meets one on its way back": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			b.Kill(t)
			b.Restart(t)
			scripted(t, b, "a") // connected, and not subscribed yet
			b.Kill(t)
			b.Restart(t)
			c := scripted(t, b, "a")
			wantNamed(t, "a", back)
			c.subscribe(orders)
			back(t)
		},
		"a fault meets another while one is on its way back": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			worker(t, b, "b", orders)
			b.Client("a").Kill(t)
			c := scripted(t, b, "a")
			b.Client("b").Kill(t)
			worker(t, b, "b", orders)
			wantNamed(t, "a", back)
			c.subscribe(orders)
			back(t)
		},
		"one is back before a pause ends, and one has stayed": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			worker(t, b, "b", orders)
			b.Conn(1).Freeze(t)
			b.Conn(2).Freeze(t)
			worker(t, b, "a", orders)
			wantNamed(t, "b", back)
			b.Conn(2).Thaw(t)
			back(t)
			b.Conn(1).Thaw(t)
			back(t)
		},
		"a slow reader that stays": func(t *testing.T, b *brokertest.Broker, back func(testing.TB, ...brokertest.Bound)) {
			worker(t, b, "a", orders)
			worker(t, b, "b", orders)
			b.Client("a").SlowReader(t, 1000)
			b.Client("b").Kill(t)
			worker(t, b, "b", orders)
			back(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				script(t, b, func(t testing.TB, bounds ...brokertest.Bound) { t.Helper(); b.AwaitReconnect(t, bounds...) })
			})
		})
	}
}

// A client that kept its connection is back when all data that was held back has arrived, even if more
// data follows all the time.
func TestAwaitReconnectAfterAPauseAmidTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		c := worker(t, b, "a", "orders.>")
		b.Latency(t, 50*time.Millisecond) // so there is always data in the queue
		talk := time.NewTicker(10 * time.Millisecond)
		stop := make(chan struct{})
		var talking sync.WaitGroup
		talking.Go(func() {
			for {
				select {
				case <-talk.C:
					c.say("PUB busy 0\r\n\r\nPING\r\n")
				case <-stop:
					return
				}
			}
		})
		b.Freeze(t)
		time.Sleep(time.Second)
		b.Thaw(t)
		b.AwaitReconnect(t, brokertest.Within(time.Second))
		close(stop)
		talking.Wait()
	})
}

// AwaitStale waits for the clients of several silent faults. Clients whose connection was closed by a
// fault do not count.
func TestAwaitStaleOfSeveralFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		first, second := scripted(t, b, "a"), scripted(t, b, "b")
		scripted(t, b, "c")
		b.Client("a").Crash(t)
		b.Client("b").Freeze(t)
		b.Client("c").Kill(t)
		wantNamed(t, "a b", b.AwaitStale)
		second.Conn.Close()
		wantNamed(t, "a", b.AwaitStale)
		first.Conn.Close()
		b.AwaitStale(t)
	})
}

// After the connection was closed for them, clients cannot detect the silence any more. AwaitStale then
// fails at once.
func TestAwaitStaleTooLate(t *testing.T) {
	for name, tc := range map[string]struct {
		fault func(b *brokertest.Broker, t testing.TB)
		want  string
	}{
		"crash and restart": {func(b *brokertest.Broker, t testing.TB) { b.Crash(t); b.Restart(t) }, `did not notice Crash before the connection was closed for them: "a"`},
		"kill":              {func(b *brokertest.Broker, t testing.TB) { b.Kill(t) }, "Kill has closed the connections itself"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				scripted(t, b, "a")
				tc.fault(b, t)
				start := time.Now()
				r := &recorder{TB: t}
				r.run(func(t testing.TB) { b.AwaitStale(t) })
				if !r.failed || !strings.Contains(r.text.String(), tc.want) || time.Since(start) > 0 {
					t.Errorf("failed: %t, after %v: %s", r.failed, time.Since(start), r.text.String())
				}
			})
		})
	}
}

// A client that closes its connection after the broker's FIN has noticed the fault.
func TestAwaitStaleAfterAFIN(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		c := scripted(t, b, "a")
		var reading sync.WaitGroup
		defer reading.Wait()
		b.CutAt(t, 0)
		reading.Go(func() {
			time.Sleep(100 * time.Millisecond)
			c.wantFIN()
			c.Conn.Close()
		})
		b.AwaitStale(t)
	})
}
