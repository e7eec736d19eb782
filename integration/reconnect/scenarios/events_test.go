//go:build slow

package scenarios_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// client has the methods that both clients have.
type client interface {
	Close() error
	Drain(context.Context) error
	Status() connection.Status
}

// clients has a function that connects each kind of client.
var clients = map[string]func(ctx context.Context, url string, on func(connection.Event), cfg subscriber.Config) (client, error){
	"subscriber": func(ctx context.Context, url string, on func(connection.Event), cfg subscriber.Config) (client, error) {
		cfg.OnEvent = on
		return subscriber.Connect(ctx, url, cfg)
	},
	"publisher": func(ctx context.Context, url string, on func(connection.Event), cfg subscriber.Config) (client, error) {
		return publisher.Connect(ctx, url, publisher.Config{OnEvent: on, Dial: cfg.Dial, NoWait: cfg.NoWait, Context: cfg.Context})
	},
}

// slowHandler is how long OnEvent takes in the tests of the last event. A call that does not wait for OnEvent returns
// meanwhile. These tests use virtual time, because Close waits for at most 1 s.
const slowHandler = 10 * time.Millisecond

// refuse is for Config.Dial.
func refuse(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }

// Some programs log the last event, or rely on having received all events, and exit when Close or Drain has returned.
func TestLastEventIsSeen(t *testing.T) {
	for kind, connect := range clients {
		for end, call := range map[string]func(client) error{
			"Close":                      client.Close,
			"Drain":                      func(c client) error { return c.Drain(context.Background()) },
			"Close without a connection": client.Close,
			"Drain without a connection": func(c client) error { return c.Drain(context.Background()) },
		} {
			t.Run(kind+", "+end, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := brokertest.Start(t)
					cfg := subscriber.Config{Dial: b.Dial}
					if len(end) > len("Close") {
						cfg = subscriber.Config{Dial: refuse, NoWait: true}
					}
					for range 20 {
						var returned, seen atomic.Bool
						c, err := connect(t.Context(), b.URL(), func(e connection.Event) {
							if returned.Load() {
								t.Errorf("%v arrives after the end", e)
							}
							if e.Kind == connection.EventClosed {
								time.Sleep(slowHandler)
								seen.Store(true)
							}
						}, cfg)
						testenv.Must(t, err)
						testenv.Must(t, call(c))
						returned.Store(true)
						if !seen.Load() {
							t.Fatal("it returned before OnEvent had seen the last event")
						}
					}
					time.Sleep(time.Minute) // for events after the end
				})
			})
		}
	}
}

// seeLast returns a slow function for OnEvent. It sets seen if its latest event was EventClosed.
func seeLast(seen *atomic.Bool) func(connection.Event) {
	return func(e connection.Event) {
		time.Sleep(slowHandler)
		seen.Store(e.Kind == connection.EventClosed)
	}
}

// If Connect fails, OnEvent has received the last event before Connect returns.
func TestLastEventOfAConnectThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for kind, connect := range clients {
			var seen atomic.Bool
			_, err := connect(t.Context(), "nats://127.0.0.1:4222", seeLast(&seen), subscriber.Config{Dial: refuse})
			if err == nil || !seen.Load() {
				t.Fatalf("%s: Connect returned before OnEvent had seen the last event: %v", kind, err)
			}
		}
	})
}

// A program with two clients closes one when the other is closed.
func TestCloseFromOnEventOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		for first, connectFirst := range clients {
			for second, connectSecond := range clients {
				var seen atomic.Bool
				other, err := connectSecond(t.Context(), b.URL(), seeLast(&seen), subscriber.Config{Dial: b.Dial})
				testenv.Must(t, err)
				c, err := connectFirst(t.Context(), b.URL(), func(e connection.Event) {
					if e.Kind == connection.EventClosed {
						if err := other.Close(); err != nil || !seen.Load() {
							t.Errorf("%s, %s: Close returned before OnEvent had seen the last event: %v", first, second, err)
						}
					}
				}, subscriber.Config{Dial: b.Dial})
				testenv.Must(t, err)
				testenv.Must(t, c.Close())
			}
		}
	})
}

// Each of two clients closes the other one in OnEvent. Neither may wait for the other's OnEvent, which would be a
// deadlock.
func TestClientsThatCloseEachOther(t *testing.T) {
	for first, connectFirst := range clients {
		for second, connectSecond := range clients {
			t.Run(first+", "+second, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := brokertest.Start(t)
					var one, other client
					var err error
					one, err = connectFirst(t.Context(), b.URL(), func(e connection.Event) {
						if e.Kind == connection.EventClosed {
							_ = other.Drain(context.Background())
						}
					}, subscriber.Config{Dial: b.Dial})
					testenv.Must(t, err)
					other, err = connectSecond(t.Context(), b.URL(), func(e connection.Event) {
						if e.Kind == connection.EventClosed {
							_ = one.Drain(context.Background())
						}
					}, subscriber.Config{Dial: b.Dial})
					testenv.Must(t, err)
					synctest.Wait()
					began := time.Now()
					testenv.Must(t, one.Close())
					if took := time.Since(began); took > 0 {
						t.Errorf("Close took %v", took)
					}
				})
			})
		}
	}
}

// The caller of Close holds a lock that OnEvent needs. Then Close waits for a second at most. It does not wait until
// OnEvent has finished.
func TestCloseWithALockThatOnEventNeeds(t *testing.T) {
	for kind, connect := range clients {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				lock := make(chan bool, 1) // a mutex; the bubble's clock advances while a goroutine waits for a channel
				last := make(chan bool)
				c, err := connect(t.Context(), b.URL(), func(e connection.Event) {
					lock <- true
					defer func() { <-lock }()
					if e.Kind == connection.EventClosed {
						close(last)
					}
				}, subscriber.Config{Dial: b.Dial})
				testenv.Must(t, err)
				synctest.Wait()
				lock <- true
				began := time.Now()
				testenv.Must(t, c.Close())
				if took := time.Since(began); took > time.Second {
					t.Errorf("Close took %v", took)
				}
				<-lock
				<-last
			})
		})
	}
}

// OnEvent may call Close for any event. Close does not wait then.
func TestCloseFromOnEvent(t *testing.T) {
	for kind, connect := range clients {
		for _, at := range []connection.EventKind{connection.EventConnected, connection.EventSuspect, connection.EventLost, connection.EventRetrying, connection.EventResumed} {
			t.Run(kind+", "+at.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := brokertest.Start(t)
					var c client
					made, last := make(chan bool), make(chan bool)
					once := false
					var err error
					c, err = connect(t.Context(), b.URL(), func(e connection.Event) {
						if e.Kind == connection.EventClosed {
							close(last)
						}
						if e.Kind != at || once {
							return
						}
						once = true
						<-made
						began := time.Now()
						_ = c.Close()
						if took := time.Since(began); took > 0 {
							t.Errorf("Close took %v", took)
						}
					}, subscriber.Config{Dial: b.Dial})
					testenv.Must(t, err)
					close(made)
					if at != connection.EventConnected {
						b.Crash(t)
						b.AwaitStale(t)
						b.Restart(t)
					}
					<-last
					testenv.Must(t, c.Close())
				})
			})
		}
	}
}
