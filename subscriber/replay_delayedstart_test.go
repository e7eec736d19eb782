package subscriber_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// expectAllOrNoProof fails if the reader has fewer than n messages, and claims that it has missed none.
func (r *cutReader) expectAllOrNoProof(t *testing.T, n int) {
	t.Helper()
	time.Sleep(20 * time.Second)
	if e := r.events.Next(t, subscriber.EventCaughtUp); e.NoneMissed && len(r.got) < n {
		t.Errorf("%d of %d messages have arrived, but: %v", len(r.got), n, e)
	}
}

func TestDelayedStartInThePastAdmitsALoss(t *testing.T) {
	for _, name := range []string{"FromBeginning", "FromTime", "FromSequence"} {
		for _, loss := range []string{"limit", "new stream"} {
			t.Run(name+", "+loss, func(t *testing.T) {
				onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
					p.recreate(t, map[string]any{"max_msgs": 2})
					r := newCutReader(t, p.url, p.dial)
					r.door.shut()
					time.Sleep(5 * time.Second)
					r.read(t, map[string]subscriber.ReplayOption{"FromBeginning": subscriber.FromBeginning(),
						"FromTime": subscriber.FromTime(time.Now()), "FromSequence": subscriber.FromSequence(1)}[name])
					time.Sleep(time.Second)
					p.fill(t, "a", 10, 1)
					if loss == "new stream" {
						p.recreate(t, map[string]any{})
					}
					r.door.let()
					r.expectAllOrNoProof(t, 10)
				})
			})
		}
	}
}

func TestDelayedStartAfterALostCreateRequest(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := newCutReader(t, p.url, p.dial)
		p.divertsCreate.Store(true)
		time.AfterFunc(100*time.Millisecond, r.door.shut)
		r.read(t, subscriber.Durable("d"), subscriber.FromNow())
		p.divertsCreate.Store(false)
		p.fill(t, "a", 3, 1)
		time.Sleep(time.Second)
		p.program(t, func(*subscriber.Msg) { r.got <- 0 }, subscriber.Replay(subscriber.Durable("d"), subscriber.FromNow()))
		r.door.let()
		r.expectAllOrNoProof(t, 3)
	})
}

// The time that the request for the stream takes must not make the other program's consumer look older.
func TestDelayedStartWithASlowAnswer(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.delay = 100 * time.Millisecond
		r := newCutReader(t, p.url, p.dial)
		p.delay = 0
		r.door.shut()
		r.read(t, subscriber.Durable("d"), subscriber.FromNow())
		p.fill(t, "a", 3, 1)
		time.Sleep(50 * time.Millisecond)
		p.program(t, func(*subscriber.Msg) { r.got <- 0 }, subscriber.Replay(subscriber.Durable("d"), subscriber.FromNow()))
		r.door.let()
		r.expectAllOrNoProof(t, 3)
	})
}

// One of the purges comes between the state of the stream and the creation of the consumer.
func TestDelayedStartWithARemovalBeforeTheConsumer(t *testing.T) {
	for wait := 25 * time.Millisecond; wait < 600*time.Millisecond; wait += 100 * time.Millisecond {
		t.Run(wait.String(), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.delay = 50 * time.Millisecond
				r := newCutReader(t, p.url, p.dial)
				r.door.shut()
				r.read(t)
				p.fill(t, "a", 3, 1)
				time.Sleep(time.Second)
				r.door.let()
				time.Sleep(wait)
				p.api(t, "STREAM.PURGE.S", nil)
				r.expectAllOrNoProof(t, 3)
			})
		})
	}
}

// Subscribe returns before the first connection, which is lost before it has a consumer.
func TestDelayedStartAfterTheFirstConnection(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.delay = 50 * time.Millisecond
		r := &cutReader{door: newDoor(), got: make(chan uint64, 10)}
		var isUp atomic.Bool
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if !isUp.Load() {
				return nil, syscall.ECONNREFUSED
			}
			inner, err := p.dial(ctx, network, address)
			c := &cutConn{Conn: inner, door: r.door}
			c.closed, c.cancel = context.WithCancel(context.Background())
			return c, err
		}
		r.Subscriber = connectReplay(t, p.url, subscriber.Config{NoWait: true, OnEvent: r.events.Add, Dial: dial})
		r.read(t)
		isUp.Store(true)
		r.events.Next(t, subscriber.EventConnected)
		r.door.shut()
		time.Sleep(100 * time.Millisecond)
		p.fill(t, "a", 3, 1)
		time.Sleep(10 * time.Second)
		r.door.let()
		r.expectAllOrNoProof(t, 3)
	})
}

// One of the losses comes after the server has created the consumer, and before the reader uses it.
func TestDelayedStartKeepsTheProofWithItsOwnConsumer(t *testing.T) {
	for wait := 25 * time.Millisecond; wait < 600*time.Millisecond; wait += 100 * time.Millisecond {
		t.Run(wait.String(), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				time.Sleep(time.Second) // a stream that is as new as the subscription may have replaced another
				p.delay = 50 * time.Millisecond
				r := &cutReader{got: make(chan uint64, 10)}
				var isUp atomic.Bool
				var latest atomic.Pointer[net.Conn]
				dial := func(ctx context.Context, network, address string) (net.Conn, error) {
					if !isUp.Load() {
						return nil, syscall.ECONNREFUSED
					}
					c, err := p.dial(ctx, network, address)
					latest.Store(&c)
					return c, err
				}
				r.Subscriber = connectReplay(t, p.url, subscriber.Config{NoWait: true, OnEvent: r.events.Add, Dial: dial})
				r.read(t, subscriber.Durable("d"), subscriber.FromNow())
				isUp.Store(true)
				r.events.Next(t, subscriber.EventConnected)
				time.Sleep(wait)
				(*latest.Load()).Close()
				p.fill(t, "a", 3, 1)
				time.Sleep(20 * time.Second)
				if e := r.events.Next(t, subscriber.EventCaughtUp); !e.NoneMissed || len(r.got) != 3 {
					t.Errorf("%d of 3 messages have arrived: %v", len(r.got), e)
				}
			})
		})
	}
}

func TestDelayedStartOfWorkersFromNow(t *testing.T) {
	for retention, want := range map[string][]uint64{"limits": {3, 4, 5}, "workqueue": upTo(5)} {
		t.Run(retention, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.recreate(t, map[string]any{"retention": retention})
				p.fill(t, "a", 2, 1)
				r := newCutReader(t, p.url, p.dial)
				r.door.shut()
				time.Sleep(5 * time.Second)
				var log passLog
				option := subscriber.Replay(subscriber.Workers("d"), subscriber.FromNow())
				testenv.MustGet[*subscriber.Subscription](t)(r.SubscribeFunc("a", log.handler(taking(t, 0)), option))
				time.Sleep(time.Second)
				p.fill(t, "a", 3, 1)
				time.Sleep(time.Second)
				r.door.let()
				time.Sleep(20 * time.Second)
				log.expect(t, 1, want...)
			})
		})
	}
}
