package subscriber_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// cutReader is a subscriber whose connection the test can interrupt.
type cutReader struct {
	*subscriber.Subscriber
	events eventlog.Log
	door   *door
	conn   atomic.Pointer[cutConn]
	got    chan uint64 // the sequences

	isRefused atomic.Bool // its dials fail, as if the server were down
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

// Close never fails. After cancel, a client that is just reading may close the connection before the test does.
func (c *cutConn) Close() error {
	c.cancel()
	_ = c.Conn.Close()
	return nil
}

func newCutReader(t *testing.T, url string, dial func(context.Context, string, string) (net.Conn, error)) *cutReader {
	r := &cutReader{door: newDoor(), got: make(chan uint64, 1000)}
	cfg := subscriber.Config{OnEvent: r.events.Add}
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if r.isRefused.Load() {
			return nil, syscall.ECONNREFUSED
		}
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
	const unknown = " received late; it is unknown whether the stream had removed others: it deleted messages while this reader was away, or the check failed"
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
		{"purged", false, "aaaa", "STREAM.PURGE.S", "2 messages received late; the stream had removed up to 2 messages"},
		{"a hole", false, "aaaa", "STREAM.MSG.DELETE.S", "3 messages" + unknown},
		{"no end", false, "aaa", "STREAM.MSG.DELETE.S", "2 messages" + unknown},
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

func (r *cutReader) expect(t *testing.T, from, to uint64) {
	t.Helper()
	for want := from; want <= to; want++ {
		select {
		case seq := <-r.got:
			if seq != want {
				t.Fatalf("got %d, want %d", seq, want)
			}
		case <-within(t).Done():
			t.Fatalf("%d has not arrived", want)
		}
	}
}

// The server restarts while deliveries are on their way. They come again, in order.
func TestDurableReclaimsLostDeliveries(t *testing.T) {
	testenv.NeedAll(t)
	keepers(t, func(t *testing.T, keep keeper) {
		b := startStreaming(t, keep)
		b.add(t, "S", nil, "a")
		allowUnacked := func(n int) {
			b.api(t, "CONSUMER.CREATE.S.d.a", map[string]any{"stream_name": "S", "config": map[string]any{
				"durable_name": "d", "filter_subject": "a", "ack_policy": "explicit", "ack_wait": 5 * time.Second, "max_ack_pending": n}})
		}
		allowUnacked(1)
		r := newCutReader(t, b.url, new(net.Dialer).DialContext)
		r.read(t, subscriber.Durable("d"))
		b.fill(t, "a", 1, 1)
		r.expect(t, 1, 1)
		r.door.shut()
		allowUnacked(5)
		b.fill(t, "a", 8, 1)
		testenv.Eventually(t, "five deliveries, or the end of the pull request", func() bool {
			info := b.api(t, "CONSUMER.INFO.S.d", nil)
			return info["num_ack_pending"] == 5.0 || info["num_waiting"] == 0.0
		})
		b.restart(t)
		r.conn.Load().Close()
		r.door.let()
		r.expect(t, 2, 9)
		r.events.NextThat(t, "8 late, none missed", func(e subscriber.Event) bool { return e.Late == 8 && e.NoneMissed })
	})
}

// dropStaleRequests makes the broker forget the pull requests of closed connections, as a restart does.
func (p *slowPath) dropStaleRequests(t *testing.T) {
	time.Sleep(time.Millisecond)
	p.api(t, "CONSUMER.INFO.S.d", nil)
}

// loseConnection closes the reader's connection. Its pull request ends before the reconnect, which may follow at once.
func (p *slowPath) loseConnection(t *testing.T, r *cutReader) {
	r.door.shut()
	r.conn.Load().Close()
	p.dropStaleRequests(t)
	r.door.let()
}

func TestDurableReclaimsWithinASecond(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, p.dial)
		r.read(t, subscriber.Durable("d"))
		p.fill(t, "a", 1, 1)
		time.Sleep(2 * time.Second)
		r.door.shut()
		p.fill(t, "a", 3, 1)
		r.conn.Load().Close()
		p.dropStaleRequests(t)
		r.door.let()
		began := time.Now()
		r.expect(t, 1, 4)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the messages took %v", took)
		}
	})
}

func TestDurableReclaimsNothingFromAnotherProgram(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, p.dial)
		r.read(t, subscriber.Durable("d"))
		p.fill(t, "a", 1, 1)
		r.expect(t, 1, 1)
		time.Sleep(2 * time.Second)
		r.door.shut()
		r.conn.Load().Close()
		other := newCutReader(t, p.url, p.dial)
		replaying(t, other.Subscriber, "a", subscriber.Durable("d")) // keeps its message unacked
		time.Sleep(100 * time.Millisecond)
		p.fill(t, "a", 1, 1)
		time.Sleep(100 * time.Millisecond)
		other.door.shut()
		other.conn.Load().Close()
		p.dropStaleRequests(t)
		r.door.let()
		r.events.Next(t, subscriber.EventResumed)
		time.Sleep(100 * time.Millisecond)
		other.door.let()
		time.Sleep(3 * time.Second)
		if n := p.api(t, "CONSUMER.INFO.S.d", nil)["num_redelivered"]; n != 0.0 || len(r.got) > 0 {
			t.Errorf("%v messages were delivered again, and %d received", n, len(r.got))
		}
	})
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
