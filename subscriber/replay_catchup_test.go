package subscriber_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/eventlog"
	"vigil/subscriber"
)

// cutReader is a subscriber whose connection the test can interrupt.
type cutReader struct {
	*subscriber.Subscriber
	events eventlog.Log
	door   *door
	conn   atomic.Pointer[cutConn]
	got    chan uint64 // the sequences
}

// cutConn holds back received data while its door is shut.
type cutConn struct {
	net.Conn
	door   *door
	closed context.Context
	cancel func()
}

func (c *cutConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.door.mu.Lock()
	open := c.door.open
	c.door.mu.Unlock()
	select {
	case <-open:
	case <-c.closed.Done():
	}
	if c.closed.Err() != nil {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *cutConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

func newCutReader(t *testing.T, url string, dial func(context.Context, string, string) (net.Conn, error)) *cutReader {
	r := &cutReader{door: newDoor(), got: make(chan uint64, 1000)}
	cfg := subscriber.Config{OnEvent: r.events.Add}
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if old := r.conn.Load(); old != nil && old.closed.Err() == nil {
			return nil, net.ErrClosed // so a stale connection is used again
		}
		inner, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		c := &cutConn{Conn: inner, door: r.door}
		c.closed, c.cancel = context.WithCancel(context.Background())
		r.conn.Store(c)
		return c, nil
	}
	r.Subscriber = connectReplay(t, url, cfg)
	return r
}

func (r *cutReader) read(t *testing.T, opts ...subscriber.ReplayOption) {
	handle := func(m *subscriber.Msg) { r.got <- m.Sequence }
	testenv.MustGet[*subscriber.Subscription](t)(r.SubscribeFunc("a", handle, subscriber.Replay(opts...)))
}

func TestCatchUpEvents(t *testing.T) {
	const proved = " received late; no message was missed"
	for _, tc := range []struct {
		name     string
		isKept   bool   // the stale connection works again
		subjects string // of the messages from sequence 2 on, which are stored in the outage
		removal  string // a request with sequence 4
		want     string
	}{
		{"nothing", false, "", "", "0 messages" + proved},
		{"late", false, "aaa", "", "3 messages" + proved},
		{"other subjects", false, "babab", "", "2 messages" + proved},
		{"purged", false, "aaaa", "STREAM.PURGE.S", "2 messages received late; the stream had removed 2 messages"},
		{"a hole", false, "aaaa", "STREAM.MSG.DELETE.S", "3 messages received late; it is unknown whether the stream had removed others"},
		{"no end", false, "aaa", "STREAM.MSG.DELETE.S", "2 messages received late; it is unknown whether the stream had removed others"},
		{"kept, nothing", true, "", "", "0 messages" + proved},
		{"kept, late", true, "aaa", "", "3 messages" + proved},
		{"kept, other subjects", true, "babab", "", "2 messages" + proved},
	} {
		for _, opts := range [][]subscriber.ReplayOption{nil, {subscriber.Durable("d")}} {
			t.Run(fmt.Sprint(tc.name, ", durable ", opts != nil), func(t *testing.T) {
				onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
					r := newCutReader(t, p.url, p.dial)
					r.read(t, opts...)
					p.fill(t, "a", 1, 1)
					time.Sleep(time.Second)
					r.door.shut()
					if !tc.isKept {
						r.conn.Load().Close()
					}
					r.events.Next(t, subscriber.EventLost)
					time.Sleep(10 * time.Millisecond)
					for _, subject := range tc.subjects {
						p.fill(t, string(subject), 1, 1)
					}
					if tc.removal != "" {
						p.api(t, tc.removal, map[string]int{"seq": 4})
					}
					r.door.let()
					resumed := r.events.Next(t, subscriber.EventResumed)
					if !strings.Contains(resumed.String(), "catching up") || (resumed.Deaf() == 0) != tc.isKept {
						t.Errorf("%v, deaf for %v", resumed, resumed.Deaf())
					}
					time.Sleep(3 * time.Second)
					all := r.events.All(subscriber.EventCaughtUp)
					if len(all) != 1 || all[0].Event.String() != "caught up: a: "+tc.want {
						t.Errorf("want %q once:\n%v", tc.want, &r.events)
					}
				})
			})
		}
	}
}

func TestPlainSubscriptionDoesNotCatchUp(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, p.dial)
		r.read(t)
		testenv.MustGet[*subscriber.Subscription](t)(r.Subscribe("b", subscriber.Queue("workers")))
		p.fill(t, "b", 1, 1)
		time.Sleep(time.Second)
		r.conn.Load().Close()
		if e := r.events.Next(t, subscriber.EventResumed); e.CatchesUp {
			t.Error(e)
		}
	})
}
