//go:build slow

package otherclients_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"
	"vigil/internal/testenv"

	"github.com/nats-io/nats.go"
)

// A drained subscription handles all messages that have arrived, and gets no more. A drained connection sends the
// messages that its handlers publish, and then closes.
func TestDrain(t *testing.T) {
	const messages = 500
	each(t, func(t *testing.T, b *process) {
		pub, watcher := b.dial(t), b.dial(t)
		handled, err := watcher.SubscribeSync("handled")
		testenv.Must(t, err)
		testenv.Must(t, watcher.Flush())
		nc := b.dial(t)
		entered, release := make(chan struct{}, 1), make(chan struct{})
		work, err := nc.QueueSubscribe("work", "q", func(m *nats.Msg) {
			select {
			case entered <- struct{}{}:
			default: // the test waits only for the first one
			}
			<-release
			_ = nc.Publish("handled", m.Data)
		})
		testenv.Must(t, err)
		testenv.Must(t, nc.Flush())
		for n := range messages {
			testenv.Must(t, pub.Publish("work", fmt.Appendf(nil, "%04d", n)))
		}
		settle(t, pub, nc)
		testenv.Await(t, "the first message", entered)
		closed := nc.StatusChanged(nats.CLOSED)
		gone := make(chan string, 1)
		work.SetClosedHandler(func(subject string) { gone <- subject })
		testenv.Must(t, nc.Drain())
		// When the broker has received the UNSUB, a request gets "no responders". Before that, it gets no reply.
		testenv.Eventually(t, "the end of the subscription at the broker", func() bool {
			_, err := pub.Request("work", []byte("late"), 20*time.Millisecond)
			return errors.Is(err, nats.ErrNoResponders)
		})
		close(release)
		testenv.Await(t, "the end of the subscription", gone)
		testenv.Await(t, "the end of the connection", closed)
		settle(t, pub, watcher)
		got := slices.DeleteFunc(drainAll(t, handled), func(s string) bool { return s == "late" })
		if len(got) != messages || !slices.IsSorted(got) {
			t.Errorf("%d messages were handled, want all %d in order", len(got), messages)
		}
		if err := nc.LastError(); err != nil {
			t.Errorf("a drained connection has the error %v", err)
		}
	})
}

// The broker is killed and started again. The client reconnects, restores its subscriptions, and sends the messages
// that were published meanwhile.
func TestReconnect(t *testing.T) {
	each(t, func(t *testing.T, b *process) {
		lost, again := make(chan error, 10), make(chan struct{}, 10)
		nc := b.dial(t, nats.ReconnectWait(20*time.Millisecond), nats.ReconnectJitter(0, 0), nats.MaxReconnects(-1),
			nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
				if err != nil {
					lost <- err
				}
			}),
			nats.ReconnectHandler(func(*nats.Conn) { again <- struct{}{} }))
		plain, err := nc.SubscribeSync("n.*")
		testenv.Must(t, err)
		member, err := nc.QueueSubscribeSync("n.>", "q")
		testenv.Must(t, err)
		dropped, err := nc.SubscribeSync("n.*")
		testenv.Must(t, err)
		few, err := nc.SubscribeSync("n.*")
		testenv.Must(t, err)
		testenv.Must(t, few.AutoUnsubscribe(15))
		next := 0
		publish := func(n int) {
			for range n {
				testenv.Must(t, nc.Publish("n.x", []byte(strconv.Itoa(next))))
				next++
			}
		}
		publish(10)
		settle(t, nc)
		// When the client restores the subscription, it subtracts only messages that the program has already read.
		limited := drainAll(t, few)
		for range 2 {
			id := nc.ConnectedServerId()
			b.proc.Kill()
			testenv.Await(t, "the loss", lost)
			publish(10)
			if next == 20 {
				testenv.Must(t, dropped.Unsubscribe())
			}
			b.start(t)
			testenv.Await(t, "the new connection", again)
			settle(t, nc)
			if nc.ConnectedServerId() == id {
				t.Error("the new broker has the old one's id")
			}
			if _, err := nc.Request("nobody", nil, patience); !errors.Is(err, nats.ErrNoResponders) {
				t.Errorf("request without responders on the new connection: %v", err)
			}
			publish(10)
			settle(t, nc)
			if len(limited) < 15 {
				limited = append(limited, drainAll(t, few)...)
			}
		}
		for name, s := range map[string]*nats.Subscription{"plain": plain, "member": member} {
			got := drainAll(t, s)
			for n := range next {
				if n >= len(got) || got[n] != strconv.Itoa(n) {
					t.Fatalf("%s: got %q, want the numbers below %d", name, got, next)
				}
			}
		}
		if len(limited) != 15 {
			t.Errorf("the subscription for 15 messages got %q", limited)
		}
	})
}
