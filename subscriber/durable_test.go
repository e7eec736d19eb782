package subscriber_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

var dialTCP = new(net.Dialer).DialContext

// The released messages are larger than half of the queue.
func TestDurableContinuesAfterALossWithAFullQueue(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 100, 10_000)
		var log passLog
		r, _ := p.program(t, log.handler(func(m *subscriber.Msg) {
			time.Sleep(100 * time.Millisecond)
			if m.Sequence == 40 {
				time.Sleep(10 * time.Second)
			}
		}), asDurable, subscriber.MaxPending(0, 200_000))
		time.Sleep(6 * time.Second)
		if r.Stats().Pending < 10 {
			t.Fatalf("only %d messages were fetched in advance", r.Stats().Pending)
		}
		r.conn.Load().Close()
		time.Sleep(20 * time.Second)
		log.expect(t, 1, upTo(100)...)
	})
}

// Another program keeps the other unacked messages, so only one of the awaited redeliveries arrives.
func TestDurableWaitsForRedeliveriesOnlyBriefly(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.api(t, "STREAM.UPDATE.S", map[string]any{"name": "S", "storage": "memory", "subjects": []string{"a"}})
		p.addDurable(t, "all")
		p.fill(t, "a", 2, 1)
		first, second := p.fetch(t), p.fetch(t)
		first("-NAK")
		var log passLog
		p.program(t, log.handler(taking(t, 0)), asDurable)
		for range 8 {
			second("+WPI")
			time.Sleep(time.Second)
		}
		log.expect(t, 1, 1)
	})
}

func TestDurableRetryKeepsTheOrder(t *testing.T) {
	keepers(t, func(t *testing.T, keep keeper) {
		b := startStreaming(t, keep)
		b.add(t, "S", nil, "a")
		b.fill(t, "a", 3, 1)
		sub := connectReplay(t, b.url, subscriber.Config{})
		s := testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("a", asDurable, subscriber.Reuse()))
		var got []string
		for m, err := range s.Messages(within(t)) {
			testenv.Must(t, err)
			got = append(got, fmt.Sprint(m.Sequence, "/", m.Deliveries))
			if m.Sequence == 2 && m.Deliveries < 3 {
				testenv.Must(t, m.Retry(time.Millisecond))
			}
			if m.Sequence == 3 {
				break
			}
		}
		if want := []string{"1/1", "2/1", "2/2", "2/3", "3/1"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		if n := b.api(t, "CONSUMER.INFO.S.d", nil)["delivered"].(map[string]any)["consumer_seq"]; n != 3.0 {
			t.Errorf("the consumer has made %v deliveries", n)
		}
	})
}

func TestDurableEndsDuringTheDelayOfRetry(t *testing.T) {
	for _, isDrain := range []bool{false, true} {
		t.Run(fmt.Sprint("Drain ", isDrain), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 2, 1)
				var log passLog
				r, _ := p.program(t, log.handler(func(m *subscriber.Msg) { _ = m.Retry(time.Hour) }), asDurable)
				time.Sleep(time.Minute)
				began := time.Now()
				if isDrain {
					testenv.Must(t, r.Drain(t.Context()))
				} else {
					testenv.Must(t, r.Close())
				}
				p.program(t, log.handler(func(m *subscriber.Msg) {
					if m.Deliveries != 1 || time.Since(began) > time.Second {
						t.Errorf("%d deliveries, after %v", m.Deliveries, time.Since(began))
					}
				}), asDurable)
				time.Sleep(time.Minute)
				log.expect(t, 1, 1, 1, 2)
			})
		})
	}
}

func TestDurableDrain(t *testing.T) {
	const step = 100 * time.Millisecond
	for _, c := range []struct {
		name        string
		successors  int
		limit       time.Duration // of Drain
		retryAt     uint64
		least, most time.Duration // for which Drain runs
	}{
		{"alone", 0, time.Hour, 0, 0, 2 * step},
		{"with successors", 2, time.Hour, 0, 60 * step, 70 * step},
		{"until its context ends", 1, 10*step + step/4, 0, 10 * step, 13 * step},
		{"until a Retry", 1, time.Hour, 40, 8 * step, 11 * step},
	} {
		t.Run(c.name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 100, 1)
				var log passLog
				old, _ := p.program(t, log.handler(func(m *subscriber.Msg) {
					time.Sleep(step)
					if m.Sequence == c.retryAt {
						_ = m.Retry(time.Hour)
					}
				}), asDurable)
				time.Sleep(30 * step)
				for range c.successors {
					p.program(t, log.handler(taking(t, step)), asDurable)
				}
				time.Sleep(step / 2)
				ctx, cancel := context.WithTimeout(t.Context(), c.limit)
				defer cancel()
				began := time.Now()
				err := old.Drain(ctx)
				if took := time.Since(began); took < c.least || took > c.most || (err != nil) != (ctx.Err() != nil) {
					t.Errorf("Drain took %v: %v", took, err)
				}
				p.program(t, log.handler(taking(t, step)), subscriber.Replay(subscriber.Durable("d")))
				time.Sleep(time.Minute)
				got, most := log.get()
				if c.least == 60*step || c.successors == 0 {
					log.expect(t, 1, upTo(100)...)
				}
				slices.Sort(got)
				if !slices.Equal(slices.Compact(got), upTo(100)) {
					t.Errorf("%d at a time: %v", most, got)
				}
			})
		})
	}
}

// The loop has ended, so nothing could handle the prefetched messages.
func TestDurableDrainWithoutALoop(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 100, 1)
		r := newCutReader(t, p.url, p.dial)
		s := testenv.MustGet[*subscriber.Subscription](t)(r.Subscribe("a", asDurable))
		for m := range s.Messages(t.Context()) {
			time.Sleep(100 * time.Millisecond)
			if m.Sequence == 30 {
				break
			}
		}
		var log passLog
		p.program(t, log.handler(taking(t, 0)), asDurable)
		time.Sleep(time.Millisecond)
		testenv.Must(t, r.Drain(within(t)))
		time.Sleep(time.Second)
		log.expect(t, 1, upTo(100)[29:]...)
	})
}

func TestDurableRepeatsAfterAReset(t *testing.T) {
	for _, to := range []int{1, 3} {
		t.Run(fmt.Sprint(to), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 4, 1)
				var log passLog
				p.program(t, log.handler(taking(t, 0)), asDurable)
				time.Sleep(time.Second)
				p.api(t, "CONSUMER.RESET.S.d", map[string]int{"seq": to})
				time.Sleep(10 * time.Second)
				log.expect(t, 1, append(upTo(4), upTo(4)[to-1:]...)...)
			})
		})
	}
}

func TestDurableRepeatsAfterAResetToAnEarlierRun(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 4, 1)
		earlier, _ := p.program(t, taking(t, 0), asDurable)
		time.Sleep(time.Second)
		testenv.Must(t, earlier.Drain(t.Context()))
		var log passLog
		p.program(t, log.handler(taking(t, 0)), asDurable)
		p.fill(t, "a", 4, 1)
		time.Sleep(time.Second)
		p.api(t, "CONSUMER.RESET.S.d", map[string]int{"seq": 1})
		time.Sleep(time.Minute)
		log.expect(t, 1, 5, 6, 7, 8, 1, 2, 3, 4, 5, 6, 7, 8)
	})
}

// Message 4 is not repeated, because its ack comes after the reset.
func TestResetDropsPrefetchedMessages(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 8, 1)
		var log passLog
		p.program(t, log.handler(taking(t, time.Second)), asDurable)
		time.Sleep(3500 * time.Millisecond)
		p.api(t, "CONSUMER.RESET.S.d", map[string]int{"seq": 1})
		time.Sleep(time.Minute)
		log.expect(t, 1, 1, 2, 3, 4, 1, 2, 3, 5, 6, 7, 8)
	})
}

// A reset puts the consumer where it is after a crash in which the stream has lost its end.
func TestConsumerAheadOfItsStream(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.14", "the reset of a consumer")
	s := natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir()})
	b := &streaming{pub: connectPublisher(t, urlOf(s), publisher.Config{})}
	b.add(t, "S", nil, "a")
	b.fill(t, "a", 1, 1)
	putAhead := func(ackWait time.Duration) {
		b.addConsumer(t, map[string]any{"filter_subject": "a", "ack_wait": ackWait, "max_ack_pending": 1})
		b.api(t, "CONSUMER.RESET.S.d", map[string]int{"seq": 7})
	}
	// The heartbeat is long, because Subscribe does not wait for the consumer on a stale connection.
	r := &cutReader{got: make(chan uint64, 10)}
	r.Subscriber = connect(t, urlOf(s), subscriber.Config{OnEvent: r.events.Add})
	putAhead(time.Minute)
	for name, option := range withAcks {
		_, err := r.SubscribeFunc("a", func(*subscriber.Msg) {}, option)
		if err == nil || !strings.Contains(err.Error(), "is at sequence 6, but stream S ends at 1") {
			t.Errorf("%s with another program's consumer: %v", name, err)
		}
	}
	putAhead(5 * time.Second)
	r.read(t, subscriber.Durable("d"), subscriber.FromBeginning())
	b.fill(t, "a", 6, 1)
	r.expect(t, 2, 7)
	if e := r.events.Next(t, subscriber.EventCaughtUp); e.Err == nil || e.NoneMissed {
		t.Error(e)
	}
}

func TestDurableWithoutThePermissionToUpdate(t *testing.T) {
	t.Parallel()
	deny := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{"$JS.API.CONSUMER.CREATE.>"}}}
	s := natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir(),
		Users: []*server.User{{Username: "owner", Password: "x"}, {Username: "reader", Password: "x", Permissions: deny}}})
	at := func(user string) string { return fmt.Sprintf("nats://%s:x@127.0.0.1:%d", user, portOf(s)) }
	b := &streaming{pub: connectPublisher(t, at("owner"), publisher.Config{})}
	b.add(t, "S", nil, "a")
	b.fill(t, "a", 3, 1)
	b.addConsumer(t, map[string]any{"filter_subject": "a", "ack_wait": 5 * time.Second, "max_ack_pending": 256})
	r := newCutReader(t, at("reader"), dialTCP)
	r.read(t, subscriber.Durable("d"))
	r.expect(t, 1, 3)
	if _, isRefused := errors.AsType[*subscriber.PermissionError](r.Flush(within(t))); isRefused {
		t.Error("Flush returns the refusal of an update that is not needed")
	}
}

func TestDurableDrainWithLateSuccessors(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 60, 1)
		var log passLog
		old, _ := p.program(t, log.handler(func(m *subscriber.Msg) {
			time.Sleep(100 * time.Millisecond)
			if m.Sequence == 30 {
				time.Sleep(time.Minute)
			}
		}), asDurable)
		time.Sleep(10 * time.Second)
		drained := make(chan error)
		go func() { drained <- old.Drain(t.Context()) }()
		time.Sleep(10 * time.Second)
		for range 2 {
			p.program(t, log.handler(taking(t, time.Second)), asDurable)
		}
		testenv.Must(t, <-drained)
		time.Sleep(time.Minute)
		log.expect(t, 1, upTo(60)...)
	})
}

// The handler of an older subscription takes longer than Drain may.
func TestDurableDrainBesideALongHandler(t *testing.T) {
	for name, opts := range map[string][]subscriber.Option{
		"plain":   nil,
		"Durable": {subscriber.Replay(subscriber.Durable("other"))},
	} {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				old := newCutReader(t, p.url, p.dial)
				_, err := old.SubscribeFunc("b", taking(t, time.Minute), opts...)
				testenv.Must(t, err)
				testenv.Must(t, old.Flush(t.Context()))
				p.fill(t, "a", 60, 1)
				p.fill(t, "b", 1, 1)
				var log passLog
				_, err = old.SubscribeFunc("a", log.handler(taking(t, 100*time.Millisecond)), asDurable)
				testenv.Must(t, err)
				time.Sleep(3050 * time.Millisecond) // in the middle of a message
				for range 2 {
					p.program(t, log.handler(taking(t, time.Second)), asDurable)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				err = old.Drain(ctx)
				if e, ok := errors.AsType[*subscriber.UnhandledError](err); !ok || e.Messages != 1 {
					t.Errorf("Drain returns %v, want 1 unhandled message", err)
				}
				log.expect(t, 1, upTo(60)...)
			})
		})
	}
}

func TestDurableSeesThatItsConsumerWasChanged(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		config := map[string]any{"filter_subject": "a", "ack_wait": 5 * time.Second, "max_ack_pending": 1}
		p.addConsumer(t, config)
		p.program(t, taking(t, 100*time.Millisecond), asDurable)
		config["max_deliver"] = 1
		p.addConsumer(t, config)
		p.fill(t, "a", 100, 1)
		time.Sleep(time.Minute)
		n := p.api(t, "CONSUMER.INFO.S.d", nil)["config"].(map[string]any)["max_ack_pending"]
		if n != 1.0 || !p.isAllAcked(t) {
			t.Errorf("max_ack_pending is %v, or messages are left", n)
		}
	})
}

func TestOperatorReplacesAForeignConsumer(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 2, 1)
		config := map[string]any{"filter_subject": "a", "max_ack_pending": 1}
		p.addConsumer(t, config)
		var log passLog
		r, _ := p.program(t, log.handler(taking(t, 0)), asDurable)
		time.Sleep(time.Second)
		p.api(t, "CONSUMER.DELETE.S.d", nil)
		if e := r.events.Next(t, subscriber.EventReplayFailed); !strings.Contains(e.String(), "was deleted") {
			t.Error(e)
		}
		p.addConsumer(t, config)
		time.Sleep(10 * time.Second)
		log.expect(t, 1, 1, 2, 1, 2)
	})
}

func TestForeignConsumerGetsARequestOnlyWhileTheLoopWaits(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.delay = 50 * time.Millisecond
		p.fill(t, "a", 2, 1)
		p.addConsumer(t, map[string]any{"filter_subject": "a", "max_ack_pending": 1})
		r := newCutReader(t, p.url, p.dial)
		s := testenv.MustGet[*subscriber.Subscription](t)(r.Subscribe("a", asDurable))
		time.Sleep(time.Minute)
		if n := p.api(t, "CONSUMER.INFO.S.d", nil)["num_pending"]; n != 2.0 {
			t.Fatalf("without a loop, %v messages are left", n)
		}
		// Drain begins while the first message is on its way.
		time.AfterFunc(time.Millisecond, func() { _ = s.Drain(t.Context()) })
		var got []uint64
		for m, err := range s.Messages(within(t)) {
			testenv.Must(t, err)
			got = append(got, m.Sequence)
		}
		if len(got) == 0 {
			t.Error("Drain has returned the message, which costs a delivery")
		}
	})
}

// The server lacks an old ack when the connection is lost, as it does after its crash. The message must not wait for
// ack_wait, because the next run would then get it.
func TestDurableRepeatsAnOldAck(t *testing.T) {
	for _, later := range []int{300, 1200} { // the subscription lists 512 to 1,024 handled messages
		t.Run(fmt.Sprint(later), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 20+later, 1)
				var log passLog
				r, _ := p.program(t, log.handler(func(m *subscriber.Msg) {
					if m.Sequence <= 21 {
						time.Sleep(50 * time.Millisecond) // meanwhile it begins to fetch in advance
						p.dropsAcks.Store(m.Sequence == 20)
					}
				}), asDurable)
				time.Sleep(2 * time.Second)
				if n := p.api(t, "CONSUMER.INFO.S.d", nil)["num_ack_pending"]; n != 1.0 {
					t.Fatalf("%v acks are missing, want 1", n)
				}
				p.loseConnection(t, r)
				time.Sleep(time.Second)
				if !p.isAllAcked(t) {
					t.Error("the ack was not repeated")
				}
			})
		})
	}
}

// The stream and the consumer return to an earlier state, as after a power loss, so new messages get used sequences.
func TestOldAcksDoNotFinishNewMessages(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.api(t, "STREAM.DELETE.S", nil)
		p.add(t, "S", nil, "a")
		p.fill(t, "a", 5, 1)
		var log passLog
		r, _ := p.program(t, log.handler(taking(t, time.Second)), asDurable)
		time.Sleep(10 * time.Second)
		backup := t.TempDir()
		p.stop() // an open store has a locked file on Windows
		testenv.Must(t, os.CopyFS(backup, os.DirFS(p.dir)))
		p.startBroker(t, broker.Config{}, p.dir)
		time.Sleep(10 * time.Second)
		p.fill(t, "a", 10, 1)
		time.Sleep(15 * time.Second)
		p.stop()
		p.startBroker(t, broker.Config{}, backup)
		time.Sleep(10 * time.Second)

		p.fill(t, "a", 10, 1)
		time.Sleep(2500 * time.Millisecond)
		if r.Stats().Pending == 0 {
			t.Fatal("no message was fetched in advance")
		}
		p.loseConnection(t, r)
		time.Sleep(time.Minute)
		log.expect(t, 1, append(upTo(15), upTo(15)[5:]...)...)
	})
}

// The successors get the prefetched messages after ack_wait. A nak at the end of Drain would repeat them.
func TestLossDuringDrainRepeatsNoJob(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 8, 1)
		var log passLog
		job := log.handler(taking(t, 20*time.Second))
		old, _ := p.program(t, job, asDurable)
		time.Sleep(3 * time.Second)
		for range 2 {
			p.program(t, job, asDurable)
		}
		time.AfterFunc(1300*time.Millisecond, func() { old.conn.Load().Close() }) // an in-progress message is unconfirmed
		err := old.Drain(t.Context())
		if _, isLost := errors.AsType[*subscriber.InterruptedError](err); !isLost {
			t.Errorf("Drain returns %v", err)
		}
		time.Sleep(3 * time.Minute)
		got, _ := log.get()
		slices.Sort(got)
		if !slices.Equal(got, upTo(8)) {
			t.Errorf("handled %v", got)
		}
	})
}

// One program is silent until its request has expired, so the other one fetches in advance.
func TestDurableKeepsTheOrderAfterAStaleConnection(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		var log passLog
		job := log.handler(taking(t, 100*time.Millisecond))
		p.program(t, job, asDurable)
		silent, _ := p.program(t, job, asDurable)
		time.Sleep(4 * time.Second)
		silent.door.shut()
		time.Sleep(1500 * time.Millisecond)
		p.fill(t, "a", 600, 1)
		time.Sleep(1550 * time.Millisecond)
		silent.door.let()
		time.Sleep(70 * time.Second)
		log.expect(t, 1, upTo(600)...)
	})
}

// The stream has removed the messages by the time they arrive, so it could not deliver them again.
func TestDurableKeepsTheDeliveriesOfAStaleConnection(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.rate = 1_000_000
		p.recreate(t, map[string]any{"max_age": 5 * time.Second})
		p.fill(t, "a", 10, 1)
		var log passLog
		r, _ := p.program(t, log.handler(taking(t, 100*time.Millisecond)), asDurable)
		time.Sleep(2 * time.Second)
		r.door.shut()
		p.fill(t, "a", 30, 1000)
		time.Sleep(6 * time.Second)
		r.door.let()
		time.Sleep(10 * time.Second)
		log.expect(t, 1, upTo(40)...)
	})
}
