package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/protocol/wire"
)

// ended checks the state and the errors of a client that has closed itself, before and after a call of Close.
func (r *rig) ended(what error) {
	r.t.Helper()
	synctest.Wait()
	select {
	case <-r.client.Done():
	default:
		r.t.Fatal("not ended")
	}
	last := r.all()[len(r.all())-1]
	if last.Kind != connection.EventClosed || !errors.Is(last.Err, what) {
		r.t.Errorf("the last event is %v", last)
	}
	_, subscribed := r.client.Subscribe("s", "", func(*wire.Op) {})
	for call, err := range map[string]error{
		"Err":         r.client.Err(),
		"Publish":     r.client.Publish(r.t.Context(), "s", "", nil, nil),
		"Flush":       r.client.Flush(r.t.Context()),
		"Subscribe":   subscribed,
		"Unsubscribe": r.client.Unsubscribe("1", 0),
	} {
		if !errors.Is(err, connection.ErrClosed) || !errors.Is(err, what) {
			r.t.Errorf("%s: %v, want ErrClosed and %v", call, err, what)
		}
	}
	if s := r.client.Status(); s.State != connection.StateClosed {
		r.t.Errorf("state %v", s.State)
	}
}

func TestGiveUpAfter(t *testing.T) {
	for name, tc := range map[string]struct {
		fault func(*rig)
		last  string
	}{
		"refused":  {func(r *rig) { r.peer.stop() }, "attempts); the last: connection refused; is a broker listening there?"},
		"vanished": {func(r *rig) { r.net.Vanish(address) }, "attempts); the last: no answer: the address does not answer within 2.00 s"},
	} {
		t.Run(name, func(t *testing.T) {
			const after = 20 * time.Second
			var told error
			bubble(t, Config{GiveUpAfter: after, OnEnd: func(err error) { told = err }}, func(r *rig) {
				tc.fault(r)
				time.Sleep(3 * time.Second)
				lost := r.last(connection.EventLost)
				r.publish("kept in vain")
				time.Sleep(after - 4*time.Second)
				if s := r.client.Status(); s.State != connection.StateReconnecting {
					t.Fatalf("state %v before it is time", s.State)
				}
				time.Sleep(4 * time.Second)
				gaveUp, ok := errors.AsType[*connection.GaveUpError](r.client.Err())
				if !ok || gaveUp.After != after || gaveUp.Attempts < 5 || gaveUp.Last == nil ||
					!strings.HasPrefix(gaveUp.Error(), "no broker found for 20.00 s (") || !strings.HasSuffix(gaveUp.Error(), tc.last) {
					t.Fatalf("%v", r.client.Err())
				}
				r.ended(gaveUp)
				if !errors.Is(told, gaveUp) || !errors.Is(told, connection.ErrClosed) {
					t.Errorf("OnEnd was told %v", told)
				}
				e := r.last(connection.EventClosed)
				if since := e.At.Sub(lost.At); since < after || since > after+time.Second {
					t.Errorf("gave up %v after the loss", since)
				}
				if e.Unconfirmed.Messages != 1 {
					t.Errorf("left behind: %v", e.Unconfirmed)
				}
				unsent, ok := errors.AsType[*connection.UnsentError](r.client.Close())
				if !ok || unsent.Queued.Messages != 1 {
					t.Errorf("Close: %v", unsent)
				}
				if err := r.client.Close(); err != nil {
					t.Errorf("second Close: %v", err)
				}
			})
		})
	}
}

// If a broker comes back in time, GiveUpAfter starts again at the next loss.
func TestGiveUpAfterCountsFromEachLoss(t *testing.T) {
	bubble(t, Config{GiveUpAfter: 20 * time.Second}, func(r *rig) {
		for range 3 {
			r.peer.stop()
			time.Sleep(15 * time.Second)
			r.peer.start()
			time.Sleep(5 * time.Second)
			if s := r.client.Status(); s.State != connection.StateConnected {
				t.Fatalf("state %v", s.State)
			}
		}
	})
}

func TestContextClosesTheClient(t *testing.T) {
	why := errors.New("enough")
	for name, away := range map[string]bool{"connected": false, "away": true} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			bubble(t, Config{Context: ctx}, func(r *rig) {
				if away {
					r.peer.stop()
				}
				time.Sleep(time.Second)
				cancel(why)
				r.ended(why)
				r.ended(context.Canceled) // programs ask for that, whatever the cause
				if text := r.last(connection.EventClosed).String(); text != "closed: enough" {
					t.Errorf("event %q", text)
				}
			})
		})
	}
}

// A closed client does not keep a reference to its context. A context that has ended
// already closes a new client.
func TestContextIsReleased(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	bubble(t, Config{Context: ctx}, func(r *rig) {
		if err := r.client.Close(); err != nil {
			t.Error(err)
		}
		cancel()
		if err := r.client.Err(); errors.Is(err, context.Canceled) {
			t.Errorf("closed, and then ended: %v", err)
		}
		if cl, err := Connect(t.Context(), address, r.config(Config{Context: ctx})); !errors.Is(err, context.Canceled) || !errors.Is(err, connection.ErrClosed) {
			t.Errorf("connect: %v, %v", cl, err)
		}
	})
}

// lateContext never starts the functions of context.AfterFunc, as if their goroutines got no CPU time.
type lateContext struct{ context.Context }

func (lateContext) Done() <-chan struct{} { return nil }

func TestConnectFailsIfContextHasEnded(t *testing.T) {
	for _, when := range []string{"before Connect", "before Connect with NoWait", "during the dial"} {
		t.Run(when, func(t *testing.T) {
			bubble(t, Config{}, func(r *rig) {
				why := errors.New("enough")
				ctx, cancel := context.WithCancelCause(r.t.Context())
				defer cancel(nil)
				cfg := Config{Context: lateContext{ctx}, NoWait: when == "before Connect with NoWait"}
				cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					if when != "during the dial" {
						r.t.Error("dialed after the end of the context")
					}
					cancel(why)
					return r.net.DialContext(ctx, network, address)
				}
				if when != "during the dial" {
					cancel(why)
				}
				cl, err := Connect(r.t.Context(), address, cfg)
				if !errors.Is(err, why) || !errors.Is(err, context.Canceled) || !errors.Is(err, connection.ErrClosed) {
					r.t.Errorf("Connect returns %v", err)
				}
				if cl != nil {
					_ = cl.Close() // nothing was published
				}
			})
		})
	}
}

// The end of Config.Context also ends a Connect that keeps trying.
func TestContextEndsConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t) // whose peer has not started
		why := errors.New("enough")
		ctx, cancel := context.WithCancelCause(t.Context())
		start := time.Now()
		time.AfterFunc(time.Minute, func() { cancel(why) })
		_, err := Connect(t.Context(), address, r.config(Config{Context: ctx, KeepTrying: true}))
		if took := time.Since(start); !errors.Is(err, why) || !errors.Is(err, context.Canceled) || !errors.Is(err, connection.ErrClosed) || took != time.Minute {
			t.Errorf("after %v: %v", took, err)
		}
		synctest.Wait()
		if e := r.last(connection.EventClosed); !errors.Is(e.Err, why) {
			t.Errorf("event %v", e)
		}
	})
}

// When the client closes, waiting calls return the reason. The messages that are left are in
// the last event and in the result of the first Close.
func TestWaitingCallsAtTheEnd(t *testing.T) {
	why := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	bubble(t, Config{Context: ctx}, func(r *rig) {
		r.net.Cut(address)
		r.publish("handed over")
		synctest.Wait()
		flushed := make(chan error, 1)
		go func() { flushed <- r.client.Flush(r.t.Context()) }()
		synctest.Wait()
		closed := make(chan error, 2)
		cancel(why)
		synctest.Wait()
		for range cap(closed) {
			go func() { closed <- r.client.Close() }()
		}
		if err := <-flushed; !errors.Is(err, why) || !errors.Is(err, connection.ErrClosed) {
			t.Errorf("flush: %v", err)
		}
		unsent := 0
		for range cap(closed) {
			if left, ok := errors.AsType[*connection.UnsentError](<-closed); ok {
				if unsent++; left.Unconfirmed.Messages != 1 {
					t.Errorf("%v", left)
				}
			}
		}
		if e := r.last(connection.EventClosed); unsent != 1 || e.Unconfirmed.Messages != 1 {
			t.Errorf("told by %d calls of Close, event %v", unsent, e)
		}
	})
}

// OnEvent may call Close, even after the client has closed itself.
func TestCloseInTheLastEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.peer.start()
		ctx, cancel := context.WithCancel(t.Context())
		cfg := r.config(Config{Context: ctx})
		note, links, done := cfg.OnEvent, make(chan *Client, 1), make(chan error, 1)
		cfg.OnEvent = func(e connection.Event) {
			note(e)
			if e.Kind == connection.EventClosed {
				done <- (<-links).Close()
			}
		}
		cl, err := Connect(t.Context(), address, cfg)
		if err != nil {
			t.Fatal(err)
		}
		links <- cl
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		<-cl.Done()
		r.peer.stop()
	})
}

func TestErrorOfConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		_, err := Connect(t.Context(), address, r.config(Config{}))
		synctest.Wait()
		if e := r.last(connection.EventClosed); err == nil || !errors.Is(e.Err, err) {
			t.Errorf("event %v, error %v", e, err)
		}
	})
}
