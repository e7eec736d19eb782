//go:build slow

package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// worker is a service that has received some messages, and handles the first one until proceed is closed. It replies to
// each.
type worker struct {
	s         *subscriber.Subscriber
	sub       *subscriber.Subscription
	events    *eventlog.Log
	network   *gate
	proceed   chan bool
	requester *subscriber.Subscriber
	got       chan string // the replies
}

const jobs = 5

func newWorker(t *testing.T, url string) *worker {
	t.Helper()
	w := &worker{network: new(gate), proceed: make(chan bool), got: make(chan string, jobs)}
	w.network.open()
	w.s, w.events = connectSubscriber(t, url, subscriber.Config{Dial: w.network.dial})
	begun := make(chan bool, jobs)
	var err error
	w.sub, err = w.s.SubscribeFunc("work", func(m *subscriber.Msg) {
		begun <- true
		<-w.proceed
		if err := m.Respond(context.Background(), m.Data); err != nil && !errors.Is(err, connection.ErrClosed) {
			t.Error(err)
		}
	})
	testenv.Must(t, err)
	testenv.Must(t, w.s.Flush(withTimeout(t)))
	w.requester, _ = connectSubscriber(t, url, subscriber.Config{})
	_, err = w.requester.SubscribeFunc("answers", func(m *subscriber.Msg) { w.got <- string(m.Data) })
	testenv.Must(t, err)
	testenv.Must(t, w.requester.Flush(withTimeout(t)))
	p, _ := connectPublisher(t, url, publisher.Config{})
	for i := range jobs {
		testenv.Must(t, p.PublishMsgSync(withTimeout(t), &publisher.Msg{Subject: "work", Reply: "answers", Data: fmt.Append(nil, i)}))
	}
	<-begun
	testenv.Must(t, w.s.Flush(withTimeout(t))) // all messages have arrived
	return w
}

// drainFuncs are the two ways to end without losing a message.
var drainFuncs = map[string]func(w *worker, ctx context.Context) error{
	"subscriber":   func(w *worker, ctx context.Context) error { return w.s.Drain(ctx) },
	"subscription": func(w *worker, ctx context.Context) error { return w.sub.Drain(ctx) },
}

// A service is drained while it has no connection, or loses it during the drain. It handles all received messages, and
// sends the replies when there is a connection again.
func TestDrainWithoutABroker(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, start starter) {
		for what, drain := range drainFuncs {
			for _, before := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s, away before: %v", what, before), func(t *testing.T) {
					t.Parallel()
					w := newWorker(t, start(t, local).url)
					if before {
						w.network.shut()
						w.events.Next(t, connection.EventLost)
					}
					ended := make(chan error, 1)
					go func() { ended <- drain(w, withTimeout(t)) }()
					if !before {
						w.network.shut()
						w.events.Next(t, connection.EventLost)
					}
					close(w.proceed)
					<-w.sub.Done()
					w.network.open()
					testenv.Must(t, <-ended)
					for i := range jobs {
						select {
						case text := <-w.got:
							if text != fmt.Sprint(i) {
								t.Errorf("reply %s, want %d", text, i)
							}
						case <-time.After(patience):
							t.Fatalf("reply %d does not arrive:\n%s", i, w.events)
						}
					}
				})
			}
		}
	})
}

// If the context of Drain ends before all messages are handled, the error has the number of messages that are left.
func TestDrainReturnsUnsentMessages(t *testing.T) {
	t.Parallel()
	for what, drain := range drainFuncs {
		for _, away := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, away: %v", what, away), func(t *testing.T) {
				t.Parallel()
				w := newWorker(t, brokers["vigil"](t, local).url)
				defer close(w.proceed)
				if away {
					w.network.shut()
					w.events.Next(t, connection.EventLost)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				err := drain(w, ctx)
				if left, ok := errors.AsType[*subscriber.UnhandledError](err); !ok || left.Messages != jobs || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%v, want %d messages, and context.DeadlineExceeded", err, jobs)
				}
			})
		}
	}
}

// A publisher is drained while one connection after another breaks. All messages that were not written to a broken
// connection arrive. With Confirmed, all messages arrive.
func TestPublisherDrainsDespiteLosses(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, start starter) {
		url := start(t, local).url
		for _, confirmed := range []bool{false, true} {
			t.Run(fmt.Sprintf("confirmed: %v", confirmed), func(t *testing.T) {
				t.Parallel()
				const messages = 100
				subject := fmt.Sprintf("n.%v", confirmed)
				s, _ := connectSubscriber(t, url, subscriber.Config{})
				got := make(chan string, 10*messages)
				_, err := s.SubscribeFunc(subject, func(m *subscriber.Msg) { got <- string(m.Data[:3]) })
				testenv.Must(t, err)
				testenv.Must(t, s.Flush(withTimeout(t)))
				way := &shortLived{left: 1}
				p, events := connectPublisher(t, url, publisher.Config{NoWait: true, Confirmed: confirmed, Dial: way.dial, RetryCap: time.Millisecond})
				for i := range messages {
					testenv.Must(t, p.Publish(withTimeout(t), subject, fmt.Appendf(nil, "%03d%4000s", i, "")))
				}
				err = p.Drain(withTimeout(t))
				if _, lost := errors.AsType[*connection.InterruptedError](err); err != nil && (confirmed || !lost) {
					t.Errorf("%v\n%s", err, events)
				}
				missing := make(map[string]bool)
				for i := range messages {
					missing[fmt.Sprintf("%03d", i)] = confirmed || i == messages-1
				}
				for last := false; !last; {
					select {
					case text := <-got:
						delete(missing, text)
						last = text == fmt.Sprint("0", messages-1)
					case <-time.After(patience):
						t.Fatalf("the last message does not arrive:\n%s", events)
					}
				}
				for text, must := range missing {
					if must {
						t.Errorf("%s is missing:\n%s", text, events)
					}
				}
			})
		}
	})
}

// shortLived dials connections that break. Each carries more data than the previous one, until one lasts.
type shortLived struct {
	mu   sync.Mutex
	left int // guarded by mu
}

func (w *shortLived) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left *= 8
	return &limitedConn{Conn: c, left: w.left}, err
}

// limitedConn is a connection that breaks after a number of written bytes.
type limitedConn struct {
	net.Conn
	left int // owned by the writer
}

func (c *limitedConn) Write(p []byte) (int, error) {
	if len(p) < c.left {
		c.left -= len(p)
		return c.Conn.Write(p)
	}
	n, _ := c.Conn.Write(p[:c.left])
	c.Close()
	return n, net.ErrClosed
}
