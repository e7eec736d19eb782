package brokertest_test

import (
	"context"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/protocol/kitreport"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// passes reports whether a wait succeeds within 3 s of virtual time. The broker itself detects a stale
// connection only later.
func passes(t *testing.T, wait func(t testing.TB, within brokertest.Bound)) bool {
	t.Helper()
	r := &recorder{TB: t}
	r.run(func(r testing.TB) { wait(r, brokertest.Within(3*time.Second)) })
	return !r.failed
}

// AwaitStale waits for all connections that were open when the broker fell silent, and for no others.
func TestAwaitStaleWaitsForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		early, quick, deaf := scripted(t, b, "early"), scripted(t, b, "quick"), scripted(t, b, "deaf")
		early.Conn.Close() // closed before the fault
		synctest.Wait()
		b.Crash(t)
		if _, err := b.InProcessConn(); err != nil { // a new connection, which gets no INFO
			t.Fatal(err)
		}
		quick.Conn.Close()
		stale := func(t testing.TB, within brokertest.Bound) { b.AwaitStale(t, within) }
		if passes(t, stale) {
			t.Error("it passed although a client has not noticed")
		}
		b.AwaitStale(t, brokertest.By("quick"))
		deaf.Conn.Close()
		b.AwaitStale(t)

		b.Restart(t)
		scripted(t, b, "quick")
		deaf = scripted(t, b, "deaf")
		b.AwaitReconnect(t)
		b.Client("deaf").BlackHole(t, brokertest.Both)
		if passes(t, stale) {
			t.Error("it passed because others had noticed an earlier fault")
		}
		deaf.Conn.Close()
		b.AwaitStale(t)
	})
}

// A subscriber that never sends a PING cannot detect a crash. The waits must not overlook it if another client passes.
func TestWaitsCountASubscriberWithoutPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		subscribe := func() {
			c := wrapRaw(t, testenv.MustGet[net.Conn](t)(b.InProcessConn()))
			c.wantPrefix("INFO {")
			c.say("CONNECT {\"name\":\"deaf\",\"verbose\":false}\r\nSUB orders.> 1\r\n")
			b.AwaitSubscribers(t, "orders.>", 1, brokertest.By("deaf"))
		}
		stale := func(t testing.TB, within brokertest.Bound) { b.AwaitStale(t, within) }
		reconnect := func(t testing.TB, within brokertest.Bound) { b.AwaitReconnect(t, within) }
		quick := scripted(t, b, "quick")
		subscribe()

		b.Crash(t)
		quick.Conn.Close()
		if passes(t, stale) {
			t.Error("AwaitStale passed although the subscriber has not noticed")
		}
		b.Restart(t)
		scripted(t, b, "quick")
		if passes(t, reconnect) {
			t.Error("AwaitReconnect passed although the subscriber is not back")
		}
		subscribe()
		b.AwaitReconnect(t, brokertest.Within(time.Minute))
	})
}

// The broker's answer to a SUB completes no login while a fault holds the connection's data back.
func TestHeldLoginWithASubIsNoConnection(t *testing.T) {
	for _, lines := range []string{"PING\r\nSUB a 1\r\n", "SUB a 1\r\nPING\r\n", "SUB a 1\r\n"} {
		synctest.Test(t, func(t *testing.T) {
			b := brokertest.Start(t)
			redial := func() {
				c := wrapRaw(t, testenv.MustGet[net.Conn](t)(b.InProcessConn()))
				c.wantPrefix("INFO {")
				c.say("CONNECT {\"name\":\"worker\",\"verbose\":false}\r\n" + lines)
				synctest.Wait()
			}
			scripted(t, b, "worker").subscribe("a")
			b.Client("worker").BlackHole(t, brokertest.FromBroker)
			redial() // the worker need not replace this attempt

			b.Crash(t)
			b.Restart(t)
			redial() // this one counts after Heal
			b.Client("worker").Heal(t)
			b.AwaitReconnect(t, brokertest.Within(3*time.Second))
		})
	}
}

// The timeline names clients that did not notice the crash before the restarted host reset their
// connection.
func TestTimelineTellsWhoDidNotNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		scripted(t, b, "deaf")
		b.Crash(t)
		if text := b.Timeline(); !strings.Contains(text, "1 deaf        has not noticed; subscribed to nothing") {
			t.Errorf("the timeline does not name the client:\n%s", text)
		}
		b.Restart(t)
		if text := b.Timeline(); !strings.Contains(text, "1 deaf        had not noticed the fault, and gets a RST") {
			t.Errorf("the timeline does not name the client after the restart:\n%s", text)
		}
	})
}

// AwaitStale fails at once if no client was connected, even if clients have noticed an earlier fault.
func TestAwaitStaleWithoutClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		start := time.Now()
		wantFailure := func(bounds ...brokertest.Bound) {
			t.Helper()
			r := &recorder{TB: t}
			r.run(func(r testing.TB) { b.AwaitStale(r, bounds...) })
			if !r.failed || time.Since(start) > 0 {
				t.Errorf("failed: %t, after %v; want it to fail at once", r.failed, time.Since(start))
			}
		}
		b.Crash(t)
		wantFailure()
		b.Restart(t)
		c := scripted(t, b, "a")
		b.Freeze(t)
		wantFailure(brokertest.By("b"))
		c.Conn.Close()
		b.AwaitStale(t)
		b.Thaw(t)
		c = scripted(t, b, "a")
		b.AwaitReconnect(t)
		c.Conn.Close()
		synctest.Wait()
		b.Crash(t)
		wantFailure()
	})
}

// A PONG that is on its way completes a login during a one-way fault. The other clients must still notice that fault.
func TestAwaitStaleAfterALoginDuringTheFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		old := scripted(t, b, "old")
		late := wrapRaw(t, testenv.MustGet[net.Conn](t)(b.InProcessConn()))
		b.Client("late").BlackHole(t, brokertest.FromBroker)
		late.wantPrefix("INFO ")
		late.say("CONNECT {\"name\":\"late\"}\r\nPING\r\n")
		synctest.Wait()
		b.BlackHole(t, brokertest.ToBroker)
		b.Client("late").Heal(t)
		synctest.Wait()
		wantUnaware(t, b, "old", time.Second)
		old.Conn.Close()
		b.AwaitStale(t)
	})
}

// After a freeze, some clients have new connections, and others have kept theirs.
func TestAwaitReconnectAfterAFreeze(t *testing.T) {
	for name, fault := range map[string]struct {
		make, end func(b *brokertest.Broker, t testing.TB)
	}{
		"freeze": {func(b *brokertest.Broker, t testing.TB) { b.Freeze(t) }, func(b *brokertest.Broker, t testing.TB) { b.Thaw(t) }},
		"black hole": {func(b *brokertest.Broker, t testing.TB) { b.BlackHole(t, brokertest.FromBroker) },
			func(b *brokertest.Broker, t testing.TB) { b.Heal(t) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				gone, kept := enter(t, b), enter(t, b)
				fault.make(b, t)
				kept.say("PING\r\n")
				time.Sleep(time.Second)
				gone.Conn.Close()
				synctest.Wait()
				back := func(t testing.TB, within brokertest.Bound) { b.AwaitReconnect(t, within) }
				if passes(t, back) {
					t.Error("it passed before the fault had ended")
				}
				fault.end(b, t)
				if passes(t, back) {
					t.Error("it passed although one had no connection")
				}
				kept.want("PONG\r\n")
				enter(t, b)
				if r := b.AwaitReconnect(t); r.Noticed != time.Second {
					t.Errorf("noticed after %v, want 1s", r.Noticed)
				}
				kept.wantMessage(b, "again")
			})
		})
	}
}

// AwaitReconnect does not wait for clients that closed their connection just before a fault, even if
// the broker has not read the FIN yet.
func TestClientsThatHaveJustGoneAreNotAwaited(t *testing.T) {
	testenv.NeedAll(t)
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports a FIN that was not read")
	}
	// Not parallel: another test starts a process, which has copies of all sockets for a moment. Close sends no FIN then.
	for name, fault := range map[string]func(b *brokertest.Broker){
		"crash":   func(b *brokertest.Broker) { b.Crash(t); b.Restart(t) },
		"restart": func(b *brokertest.Broker) { b.Restart(t) },
		"reset":   func(b *brokertest.Broker) { b.Reset(t) },
		"freeze":  func(b *brokertest.Broker) { b.Freeze(t); b.Thaw(t) },
	} {
		for range 10 {
			b := brokertest.Start(t)
			stays := connect(b.URL())
			connect(b.URL()).Close()
			connect(b.URL(), nats.InProcessServer(b)).Close()
			fault(b)
			r := &recorder{TB: t}
			r.run(func(r testing.TB) { b.AwaitReconnect(r, brokertest.Within(testTimeout)) })
			if stays.Close(); r.failed {
				t.Fatalf("%s: %s", name, r.text.String())
			}
		}
	}
}

// Connections without a name are identified by their subscriptions. They may come back in any order.
func TestAwaitReconnectOfConnectionsWithoutAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		scripted(t, b, "")
		scripted(t, b, "").subscribe("orders.new")
		scripted(t, b, "").subscribe("orders.>")
		b.Crash(t)
		b.Restart(t)
		for _, subject := range []string{"orders.>", "orders.new"} {
			if passes(t, func(t testing.TB, within brokertest.Bound) { b.AwaitReconnect(t, within) }) {
				t.Error("it passed although some were missing")
			}
			scripted(t, b, "").subscribe(subject)
		}
		scripted(t, b, "")
		b.AwaitReconnect(t)
	})
}

// A client that suspects the broker has two connections for a moment. If a fault affects both and the
// client closes the standby connection, only one must come back.
func TestASpareConnectionNeedNotComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		enter(t, b)
		spare := scripted(t, b, "a")
		b.Crash(t)
		spare.Conn.Close()
		b.Restart(t)
		enter(t, b)
		b.AwaitReconnect(t)
	})
}

// wantUnaware checks that AwaitStale times out for the client with that name.
func wantUnaware(t *testing.T, b *brokertest.Broker, name string, within time.Duration) {
	t.Helper()
	r := &recorder{TB: t}
	r.run(func(r testing.TB) { b.AwaitStale(r, brokertest.By(name), brokertest.Within(within)) })
	if !strings.Contains(r.text.String(), `1 did not: "`+name+`"`) {
		t.Errorf("client %s counts as having noticed: %s\n%s", name, r.text.String(), b.Timeline())
	}
}

// The dials of one client do not count for another, even if its PINGs look like a heartbeat's.
func TestAwaitStaleOfAClientThatOnlyPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		deaf, quick := scripted(t, b, "deaf"), scripted(t, b, "quick")
		b.Crash(t)
		time.Sleep(900 * time.Millisecond)
		for range 3 {
			deaf.say("PING\r\n")
			time.Sleep(300 * time.Millisecond)
		}
		quick.Conn.Close()
		wrapRaw(t, testenv.MustGet[net.Conn](t)(b.InProcessConn()))
		wantUnaware(t, b, "deaf", time.Minute)
	})
}

// AwaitStale returns right after each client's own loss, while the others dial. A loss counts for only one fault.
func TestAwaitStaleHasEachDetectionTime(t *testing.T) {
	for kind, start := range watchedClients {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				lost := make(chan time.Time, 16)
				onEvent := func(e connection.Event) {
					if e.Kind == connection.EventLost {
						lost <- time.Now()
					}
				}
				start(t, b, "slow", heartbeat.Config{Idle: time.Second, Interval: time.Second, Probes: 5}, onEvent)
				start(t, b, "quick", heartbeat.Config{Idle: time.Second, Interval: time.Second, Probes: 1}, onEvent)
				for range 2 {
					synctest.Wait()
					b.Freeze(t)
					for _, name := range []string{"quick", "slow"} {
						b.AwaitStale(t, brokertest.By(name))
						returned := time.Now()
						if delay := returned.Sub(<-lost); delay <= 0 || delay > 50*time.Millisecond {
							t.Fatalf("AwaitStale has returned %v after the loss of %s", delay, name)
						}
					}
					b.AwaitStale(t, brokertest.By("quick"), brokertest.Within(3*time.Second))
					if passes(t, func(t testing.TB, within brokertest.Bound) { b.AwaitStale(t, within) }) {
						t.Error("it passed although the slow client has exceeded the limit")
					}
					b.Thaw(t)
					b.AwaitReconnect(t)
					time.Sleep(time.Minute)
				}
			})
		})
	}
}

// AwaitReconnect waits for the recovery of a stale connection, so its client must notice the next fault, too.
func TestAwaitStaleRightAfterARecovery(t *testing.T) {
	for kind, start := range watchedClients {
		for name, d := range map[string]brokertest.Direction{"to": brokertest.ToBroker, "from": brokertest.FromBroker, "both": brokertest.Both} {
			t.Run(kind+","+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := brokertest.Start(t)
					start(t, b, "a", heartbeat.Default(), func(connection.Event) {})
					start(t, b, "b", heartbeat.Default(), func(connection.Event) {})
					synctest.Wait()
					b.BlackHole(t, d)
					b.AwaitStale(t, brokertest.Within(5*time.Second))
					b.Heal(t)
					b.AwaitReconnect(t)
					b.Crash(t)
					wantUnaware(t, b, "a", time.Second)
					b.AwaitStale(t, brokertest.Within(5*time.Second))
				})
			})
		}
	}
}

func TestAwaitStaleReturnsAfterTheEvent(t *testing.T) {
	for kind, start := range watchedClients {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				var isLost atomic.Bool
				start(t, b, "a", heartbeat.Default(), func(e connection.Event) {
					if e.Kind == connection.EventLost {
						time.Sleep(time.Millisecond)
						isLost.Store(true)
					}
				})
				b.Crash(t)
				b.AwaitStale(t)
				if !isLost.Load() {
					t.Error("OnEvent has not handled the loss")
				}
			})
		})
	}
}

// A test can begin the next fault when a message arrives, before the client has reported its recovery.
func TestAwaitStaleAfterALateReportOfARecovery(t *testing.T) {
	for name, fault := range map[string]func(*brokertest.Broker, testing.TB){"Crash": (*brokertest.Broker).Crash, "Freeze": (*brokertest.Broker).Freeze} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				c := scripted(t, b, "a")
				report := func(s kitreport.State) { kitreport.Send(c.Conn, kitreport.Port{}, s) }
				b.Freeze(t)
				report(kitreport.Stale)
				b.AwaitStale(t)
				b.Thaw(t)
				fault(b, t)
				time.AfterFunc(time.Millisecond, func() { report(kitreport.InUse) })
				wantUnaware(t, b, "a", time.Second)
				report(kitreport.Stale)
				b.AwaitStale(t)
			})
		})
	}
}

var watchedClients = map[string]startWatched{"guard": startGuarded, "publisher": startPublisher}

// startWatched connects a client with a heartbeat, in memory.
type startWatched func(t *testing.T, b *brokertest.Broker, name string, beat heartbeat.Config, onEvent func(connection.Event)) connection.Reporter

func startGuarded(t *testing.T, b *brokertest.Broker, name string, beat heartbeat.Config, onEvent func(connection.Event)) connection.Reporter {
	guarded := guard.Option(guard.Config{Heartbeat: beat, OnEvent: onEvent, PausedWait: time.Hour})
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(b.URL(), nats.Name(name), nats.InProcessServer(b), guarded))
	t.Cleanup(nc.Close)
	return guard.Client(nc)
}

func startPublisher(t *testing.T, b *brokertest.Broker, name string, beat heartbeat.Config, onEvent func(connection.Event)) connection.Reporter {
	dial := func(context.Context, string, string) (net.Conn, error) { return b.InProcessConn() }
	cfg := publisher.Config{Name: name, Heartbeat: beat, OnEvent: onEvent, Dial: dial}
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), cfg))
	t.Cleanup(func() { _ = pub.Close() })
	return pub
}
