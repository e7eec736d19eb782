package publisher_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
	"vigil/internal/wire"
	"vigil/publisher"
)

// deserted is a broker without subscriptions.
type deserted struct {
	late   atomic.Bool // answers a PING only after the next message
	resets atomic.Bool // ends connections after some operations
}

func (d *deserted) serve(nc net.Conn) {
	sid, owed := "", 0
	obey(nc, func(op *wire.Op) bool {
		switch op.Kind {
		case wire.Ping:
			if d.late.Load() {
				owed++
			} else {
				io.WriteString(nc, wire.PongLine)
			}
		case wire.Sub:
			sid = string(op.SID)
		case wire.Pub, wire.HPub:
			fmt.Fprintf(nc, "HMSG %s %s 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", op.Reply, sid)
			for ; owed > 0; owed-- {
				io.WriteString(nc, wire.PongLine)
			}
			return !d.resets.Load() || rand.IntN(50) > 0
		}
		return true
	})
}

// amongNobody runs a test in a bubble, with a broker without subscriptions.
func amongNobody(t *testing.T, test func(t *testing.T, d *deserted, dial func(context.Context, string, string) (net.Conn, error))) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		l, err := n.Listen("broker:4222")
		if err != nil {
			t.Fatal(err)
		}
		d := &deserted{}
		var conns sync.WaitGroup
		serveAll(l, &conns, d.serve)
		test(t, d, n.DialContext)
		l.Close()
		conns.Wait()
	})
}

// leftBy closes a Publisher and returns the number of messages that are left.
func leftBy(t *testing.T, pub *publisher.Publisher) int64 {
	t.Helper()
	err := pub.Close()
	left, ok := errors.AsType[*publisher.UnsentError](err)
	if !ok {
		if err != nil {
			t.Error(err)
		}
		return 0
	}
	return left.Queued.Messages + left.Unconfirmed.Messages
}

// A message without a subscriber is not sent again while the connection still has it. Here that is the second one,
// which was refused before the PONG for the first.
func TestLeftOnceWithoutPong(t *testing.T) {
	amongNobody(t, func(t *testing.T, d *deserted, dial func(context.Context, string, string) (net.Conn, error)) {
		pub, err := publisher.Connect(t.Context(), "broker:4222", publisher.Config{Confirmed: true, NeedReceiver: true, CloseTimeout: -1, Dial: dial})
		if err != nil {
			t.Fatal(err)
		}
		d.late.Store(true)
		for _, to := range []string{"orders.new", "orders.old"} {
			if err := pub.Publish(t.Context(), to, nil); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		time.Sleep(100 * time.Millisecond) // so long that both are due again
		if n := leftBy(t, pub); n != 2 {
			t.Errorf("%d messages are left, want 2", n)
		}
	})
}

// Messages without a subscriber are reported by an event or, if the client is closed first, by Close.
func TestLeftIfNotReported(t *testing.T) {
	for name, late := range map[string]bool{"confirmed": false, "not confirmed": true} {
		t.Run(name, func(t *testing.T) {
			amongNobody(t, func(t *testing.T, d *deserted, dial func(context.Context, string, string) (net.Conn, error)) {
				ctx, cancel := context.WithCancel(t.Context())
				told := int64(0)
				pub, err := publisher.Connect(t.Context(), "broker:4222", publisher.Config{NeedReceiver: true, Context: ctx, Dial: dial,
					OnEvent: func(e publisher.Event) {
						if e.Kind == publisher.EventNoReceiver {
							told += e.Unconfirmed.Messages
						}
					}})
				if err != nil {
					t.Fatal(err)
				}
				d.late.Store(late)
				for range 3 {
					if err := pub.Publish(t.Context(), "orders.new", nil); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				cancel()
				<-pub.Done()
				if n := leftBy(t, pub); n == 0 || told+n != 3 {
					t.Errorf("%d messages were reported, and %d are left, want 3 in total", told, n)
				}
			})
		})
	}
}

// The connection is lost at any moment, and goroutines publish while the client closes. Each accepted message without a
// subscriber is counted as left exactly once.
func TestLeftIsExact(t *testing.T) {
	t.Parallel()
	for range testenv.Pick(1, 50, 500) {
		amongNobody(t, func(t *testing.T, d *deserted, dial func(context.Context, string, string) (net.Conn, error)) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			pub, err := publisher.Connect(t.Context(), "broker:4222", publisher.Config{Confirmed: true, NeedReceiver: true, Dial: dial,
				Context: ctx, CloseTimeout: time.Duration(rand.IntN(3)-1) * 10 * time.Millisecond, KeepTrying: true})
			if err != nil {
				t.Fatal(err)
			}
			d.resets.Store(rand.IntN(2) == 0)
			var taken atomic.Int64
			var callers sync.WaitGroup
			for i := range 4 {
				callers.Go(func() {
					for j := 0; ; j++ {
						if pub.Publish(t.Context(), fmt.Sprint("orders.", i, ".", j/3), nil) != nil {
							return
						}
						taken.Add(1)
						if rand.IntN(10) == 0 {
							time.Sleep(time.Duration(rand.IntN(10)) * time.Millisecond)
						}
					}
				})
			}
			time.Sleep(time.Duration(rand.IntN(200)) * time.Millisecond)
			if rand.IntN(2) == 0 {
				cancel()
			}
			n := leftBy(t, pub)
			callers.Wait()
			if n != taken.Load() {
				t.Errorf("%d messages are left, want %d", n, taken.Load())
			}
		})
	}
}
