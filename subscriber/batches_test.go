package subscriber_test

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// shop is a broker with the stream "orders". It runs in a synctest bubble.
type shop struct {
	*brokertest.Broker
	pub *publisher.Publisher
}

func startShop(t *testing.T, stream publisher.StreamConfig) shop {
	s := shop{Broker: brokertest.Start(t, brokertest.Config{JetStream: true})}
	s.pub = testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), s.URL(), publisher.Config{Dial: s.Dial}))
	t.Cleanup(func() { s.pub.Close() })
	stream.Name, stream.Subjects = "orders", []string{"orders.*"}
	testenv.MustGet[publisher.StreamConfig](t)(s.pub.EnsureStream(t.Context(), stream))
	return s
}

func (s shop) store(t *testing.T, subject string, n int) {
	for range n {
		testenv.MustGet[publisher.Stored](t)(s.pub.Store(t.Context(), subject, []byte("order")))
	}
}

// read subscribes to the new orders, as a program of its own.
func (s shop) read(t *testing.T, cfg subscriber.Config, options ...subscriber.Option) *subscriber.Subscription {
	if cfg.Dial == nil {
		cfg.Dial = s.Dial
	}
	sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), s.URL(), cfg))
	t.Cleanup(func() { sub.Close() })
	return testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("orders.new", options...))
}

// billing returns a Durable whose queue has the orders 1 to n.
func (s shop) billing(t *testing.T, n int) *subscriber.Subscription {
	s.store(t, "orders.new", n)
	orders := s.read(t, subscriber.Config{}, subscriber.Replay(subscriber.Durable("billing")))
	time.Sleep(3 * time.Second) // a new reader fetches one message at a time
	return orders
}

func sequencesOf(batch []*subscriber.Msg) (sequences []uint64) {
	for _, m := range batch {
		sequences = append(sequences, m.Sequence)
	}
	return sequences
}

func TestBatchesPassWhatIsQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		orders := startShop(t, publisher.StreamConfig{}).billing(t, 7)
		want, began := [][]uint64{{1, 2, 3}, {4, 5, 6}, {7}}, time.Now()
		for batch, err := range orders.Batches(within(t), 3) {
			if got := sequencesOf(batch); err != nil || !slices.Equal(got, want[0]) {
				t.Fatalf("got %v, %v; want %v", got, err, want[0])
			}
			if want = want[1:]; len(want) == 0 {
				break
			}
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the loop waited %v for messages that were queued", waited)
		}
	})
}

func TestWholeBatchComesAgain(t *testing.T) {
	for name, fail := range map[string]func(*testing.T, shop, []*subscriber.Msg) (continues bool){
		"break": func(*testing.T, shop, []*subscriber.Msg) bool { return false },
		"Retry of the last message": func(t *testing.T, _ shop, batch []*subscriber.Msg) bool {
			testenv.Must(t, batch[2].Retry(time.Second))
			return true
		},
		"deleted consumer": func(t *testing.T, s shop, _ []*subscriber.Msg) bool {
			testenv.MustGet[*publisher.Msg](t)(s.pub.Request(t.Context(), "$JS.API.CONSUMER.DELETE.orders.billing", nil))
			time.Sleep(10 * time.Second)
			return false
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startShop(t, publisher.StreamConfig{})
				orders := s.billing(t, 9)
				hasFailed := false
				var saved []uint64
				for len(saved) < 9 {
					for batch, err := range orders.Batches(within(t), 3) {
						testenv.Must(t, err)
						if !hasFailed && len(saved) == 3 {
							if hasFailed = true; fail(t, s, batch) {
								continue
							}
							break
						}
						if saved = append(saved, sequencesOf(batch)...); len(saved) >= 9 {
							break
						}
					}
				}
				if !hasFailed || !slices.Equal(saved, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9}) {
					t.Errorf("the program saved %v; a batch has failed: %v", saved, hasFailed)
				}
			})
		})
	}
}

// The reader creates the consumer again while its program has a batch. That batch then fails, and the program ends.
func TestNewConsumerStartsAtTheCurrentBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startShop(t, publisher.StreamConfig{})
		orders := s.billing(t, 9)
		for batch, err := range orders.Batches(within(t), 3) {
			testenv.Must(t, err)
			if batch[0].Sequence == 4 {
				testenv.MustGet[*publisher.Msg](t)(s.pub.Request(t.Context(), "$JS.API.CONSUMER.DELETE.orders.billing", nil))
				time.Sleep(10 * time.Second)
				break
			}
		}
		testenv.Must(t, orders.Unsubscribe())
		if first := take(t, s.billing(t, 0), 1)[0]; first.Sequence != 4 {
			t.Errorf("the next run starts at order %d, want 4", first.Sequence)
		}
	})
}

func TestBatchesRefuseWhatCannotWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startShop(t, publisher.StreamConfig{})
		sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), s.URL(), subscriber.Config{Dial: s.Dial}))
		defer sub.Close()
		jobs, err := sub.SubscribeFunc("orders.new", func(*subscriber.Msg) {}, subscriber.Replay(subscriber.Workers("jobs")))
		testenv.Must(t, err)
		for _, c := range []struct {
			orders *subscriber.Subscription
			limit  int
			want   error
			cause  string
		}{
			{jobs, 10, subscriber.ErrHasHandler, "Workers"},
			{s.read(t, subscriber.Config{}), 0, subscriber.ErrBadOption, "limit"},
			{s.read(t, subscriber.Config{}, subscriber.DropRepeats(10, time.Minute)), 10, subscriber.ErrBadOption, "DropRepeats"},
		} {
			var got error
			for _, got = range c.orders.Batches(within(t), c.limit) {
			}
			if !errors.Is(got, c.want) || !strings.Contains(got.Error(), c.cause) {
				t.Errorf("got %v; want %v, because of %s", got, c.want, c.cause)
			}
		}
	})
}

// logLines is a log's destination. A slog.Handler writes each record with one call.
type logLines chan string

func (l logLines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

func TestSharedDurableLogsItsBatchesOfOne(t *testing.T) {
	for programs, want := range map[int]int{1: 0, 2: 1} {
		synctest.Test(t, func(t *testing.T) {
			s := startShop(t, publisher.StreamConfig{})
			logs := make([]logLines, programs)
			for i := range logs {
				logs[i] = make(logLines, 1000)
				cfg := subscriber.Config{Logger: slog.New(slog.NewTextHandler(logs[i], nil))}
				orders := s.read(t, cfg, subscriber.Replay(subscriber.Durable("billing")))
				go func() {
					for _, err := range orders.Batches(t.Context(), 10) {
						if err == nil {
							time.Sleep(100 * time.Millisecond)
						}
					}
				}()
			}
			s.store(t, "orders.new", 300)
			time.Sleep(time.Minute)
			for _, log := range logs {
				got := 0
				for len(log) > 0 {
					got += strings.Count(<-log, "several programs read it")
				}
				if got != want {
					t.Errorf("one of %d programs has logged the warning %d times, want %d", programs, got, want)
				}
			}
		})
	}
}

// After an election, a reader's own earlier request looks the same.
func TestOneForeignRequestIsNoSharedDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startShop(t, publisher.StreamConfig{})
		testenv.Must(t, s.billing(t, 0).Unsubscribe())
		time.Sleep(time.Second)
		s.store(t, "orders.new", 30)
		other := connect(t, s.URL(), subscriber.Config{Dial: s.Dial})
		ack := func(m *subscriber.Msg) {
			time.Sleep(100 * time.Millisecond) // the reader starts while the request is open
			_ = m.Respond(t.Context(), []byte("+ACK"))
		}
		testenv.MustGet[*subscriber.Subscription](t)(other.SubscribeFunc("other", ack))
		testenv.Must(t, other.Flush(t.Context()))
		pull := &publisher.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.orders.billing", Reply: "other", Data: []byte("3")} // one delivery follows the reader's first
		testenv.Must(t, s.pub.PublishMsg(t.Context(), pull))
		synctest.Wait()
		log := make(logLines, 1000)
		cfg := subscriber.Config{Logger: slog.New(slog.NewTextHandler(log, nil))}
		orders := s.read(t, cfg, subscriber.Replay(subscriber.Durable("billing")))
		for batch, err := range orders.Batches(within(t), 10) {
			testenv.Must(t, err)
			if batch[len(batch)-1].Sequence == 30 {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		for len(log) > 0 {
			if line := <-log; strings.Contains(line, "several programs") {
				t.Error(line)
			}
		}
	})
}

func TestRetriedBatchFitsTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, fitting = 10_000, 10
		s := startShop(t, publisher.StreamConfig{})
		for range 10 * fitting {
			testenv.MustGet[publisher.Stored](t)(s.pub.Store(t.Context(), "orders.new", make([]byte, size)))
		}
		orders := s.read(t, subscriber.Config{}, subscriber.Replay(subscriber.Durable("billing")), subscriber.MaxPending(0, fitting*size))
		time.Sleep(3 * time.Second) // a new reader fetches one message at a time
		var saved uint64
		for batch, err := range orders.Batches(within(t), 100) {
			testenv.Must(t, err)
			if len(batch) > fitting || batch[0].Sequence != saved+1 {
				t.Fatalf("after order %d, attempt %d has %v", saved, batch[0].Deliveries, sequencesOf(batch))
			}
			time.Sleep(100 * time.Millisecond) // the queue fills again
			if saved == 0 && batch[0].Deliveries < 5 {
				testenv.Must(t, batch[0].Retry(100*time.Millisecond))
				continue
			}
			saved += uint64(len(batch))
			if saved == 10*fitting {
				break
			}
		}
	})
}
