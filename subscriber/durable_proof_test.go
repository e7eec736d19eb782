package subscriber_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// takeWithoutAck opens a pull request at the consumer d, as another client would.
func (p *slowPath) takeWithoutAck(t *testing.T, batch int) *subscriber.Subscription {
	sub := connectReplay(t, p.url, subscriber.Config{Dial: p.network.DialContext})
	taken := testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("taken"))
	testenv.Must(t, sub.Flush(t.Context()))
	pull := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, 50*time.Millisecond)
	testenv.Must(t, p.pub.PublishMsg(t.Context(), &publisher.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.d", Reply: "taken", Data: pull}))
	return taken
}

// fillPairs stores n times a message for b, and one for a. So no message for a follows another.
func (p *slowPath) fillPairs(t *testing.T, n, size int) {
	for range n {
		p.fill(t, "b", 1, 1)
		p.fill(t, "a", 1, size)
	}
}

func evenUpTo(last uint64, without ...uint64) []uint64 {
	return slices.DeleteFunc(upTo(last), func(seq uint64) bool { return seq%2 == 1 || slices.Contains(without, seq) })
}

// prefetcher returns a program that has handled the sequences up to 40, and fetches in advance.
func (p *slowPath) prefetcher(t *testing.T, log *passLog, opts ...subscriber.Option) *cutReader {
	p.route = new(route)
	p.fillPairs(t, 20, 1)
	r, _ := p.program(t, log.handler(taking(t, 20*time.Millisecond)), append(opts, asDurable)...)
	time.Sleep(2 * time.Second)
	return r
}

func (r *cutReader) expectFailure(t *testing.T, want string) {
	t.Helper()
	err := r.Report().ReplayErr
	if len(r.events.All(subscriber.EventReplayFailed)) != 1 || err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("want %q once; the report has %v:\n%v", want, err, &r.events)
	}
}

func TestLostDeliveryAndARemoval(t *testing.T) {
	const lost = 42
	for _, removed := range []uint64{lost, 50} {
		t.Run(fmt.Sprint(removed), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				var log passLog
				r := p.prefetcher(t, &log)
				p.route.delayOne(0, never)
				p.fillPairs(t, 10, 1)
				time.Sleep(3 * time.Second)
				log.expect(t, 1, evenUpTo(40)...)
				p.api(t, "STREAM.MSG.DELETE.S", map[string]uint64{"seq": removed})
				time.Sleep(3 * time.Second)
				log.expect(t, 1, evenUpTo(60, removed)...)
				r.expectReport(t, "unknown")
			})
		})
	}
}

func TestEarlyMessagesOverTheLimitAreFetchedAgain(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		const size = 1000
		var log passLog
		p.prefetcher(t, &log, subscriber.MaxPending(1000, 10*size))
		p.route.delayOne(1, time.Second)
		p.fillPairs(t, 100, size)
		time.Sleep(500 * time.Millisecond)
		before := p.received.Load()
		time.Sleep(4 * time.Second)
		log.expect(t, 1, evenUpTo(240)...)
		if again := (p.received.Load() - before) / size; again < 90 || again > 400 { // the first refetch may change the order, and need a second one
			t.Errorf("the bytes of %d messages came again", again)
		}
	})
}

func TestLongWaitForAnEarlierMessageIsReported(t *testing.T) {
	for want, programs := range map[string]int{"look for another client": 1, "this program pauses": 2} {
		t.Run(want, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				var log passLog
				r := p.prefetcher(t, &log)
				taken := p.takeWithoutAck(t, 1)
				time.Sleep(time.Millisecond)
				p.fillPairs(t, 10, 1)
				testenv.Must(t, p.pub.Publish(t.Context(), take(t, taken, 1)[0].Reply, []byte(`-NAK {"delay":12000000000}`)))
				time.Sleep(time.Second)
				for range programs - 1 {
					p.program(t, log.handler(taking(t, 20*time.Millisecond)), asDurable)
				}
				time.Sleep(10 * time.Second)
				r.expectFailure(t, want)
				time.Sleep(40 * time.Second)
				log.expect(t, 1, evenUpTo(60)...)
				testenv.Must(t, r.Report().ReplayErr)
			})
		})
	}
}

// The messages that a program has fetched in advance are spread over its successors.
func TestSuccessorsKeepTheOrder(t *testing.T) {
	for seed := range testenv.Pick(5, 30, 500) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				random := rand.New(rand.NewPCG(uint64(seed), 0))
				p.delay = oneOf(random, 0, time.Millisecond)
				var log passLog
				first := p.prefetcher(t, &log)
				for range random.IntN(3) {
					p.route.delayOne(random.IntN(60), never)
				}
				p.fillPairs(t, 50, 1)
				time.Sleep(50 * time.Millisecond)
				for range 1 + random.IntN(3) {
					p.program(t, log.handler(taking(t, 20*time.Millisecond)), asDurable, subscriber.MaxPending(1000, oneOf(random, 1000, 1<<20)))
				}
				_ = first.Close() // its error counts the queued messages
				p.fillPairs(t, 30, 1)
				for end := time.Now().Add(2 * time.Minute); !p.isAllAcked(t) && time.Now().Before(end); {
					time.Sleep(time.Second)
				}
				if got, most := log.get(); !slices.Equal(slices.Compact(got), evenUpTo(200)) || most != 1 {
					t.Errorf("got %v, %d at a time", got, most)
				}
			})
		})
	}
}

func TestNewRunOfOneSubject(t *testing.T) {
	for name, tc := range map[string]struct {
		unread, firstKept int
		hasDoubt          bool
	}{
		"the last acked message is kept": {0, 40, false},
		"with a backlog":                 {3, 40, false},
		"an unread message is removed":   {1, 43, true},
	} {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				testenv.Must(t, p.prefetcher(t, new(passLog)).Drain(t.Context()))
				p.fillPairs(t, tc.unread, 1)
				p.fill(t, "b", 3, 1)
				p.api(t, "STREAM.PURGE.S", map[string]int{"seq": tc.firstKept})
				r, _ := p.program(t, taking(t, 0), asDurable)
				time.Sleep(3 * time.Second)
				hasDoubt := false
				for _, e := range r.events.All(subscriber.EventCaughtUp) {
					hasDoubt = hasDoubt || !e.NoneMissed
				}
				if hasDoubt != tc.hasDoubt {
					t.Errorf("doubt is %t:\n%v", hasDoubt, &r.events)
				}
			})
		})
	}
}

// replacing returns an edit for a route that also gives the stream three replicas.
func replacing(pairs ...string) func([]byte) []byte {
	replacer := strings.NewReplacer(append(pairs, `"num_replicas":1`, `"num_replicas":3`)...)
	return func(answer []byte) []byte { return []byte(replacer.Replace(string(answer))) }
}

// afterFiveMessages runs a test with the option of a reader that has handled five messages, and has ended.
func afterFiveMessages(t *testing.T, test func(*testing.T, *slowPath, subscriber.Option)) {
	for name, option := range map[string]subscriber.Option{"Durable": asDurable, "Workers": asWorkers} {
		t.Run(name, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.route = new(route)
				p.fill(t, "a", 5, 1)
				first, _ := p.program(t, taking(t, 0), option)
				time.Sleep(time.Second)
				testenv.Must(t, first.Drain(t.Context()))
				test(t, p, option)
			})
		})
	}
}

func TestReplicatedConsumerThatSeemsAhead(t *testing.T) {
	afterFiveMessages(t, func(t *testing.T, p *slowPath, option subscriber.Option) {
		p.fill(t, "a", 2, 1)
		p.route.setEdit(replacing(`"last_seq":7`, `"last_seq":3`))
		var log passLog
		r, _ := p.program(t, log.handler(taking(t, 0)), option)
		time.Sleep(29 * time.Second)
		log.expect(t, 1, 6, 7)
		testenv.Must(t, r.Report().ReplayErr)
		time.Sleep(10 * time.Second)
		r.expectFailure(t, "is at sequence 5, but stream S ends at 3")
		p.route.setEdit(nil)
		time.Sleep(3 * time.Second)
		testenv.Must(t, r.Report().ReplayErr)
	})
}

func TestEmptyStateOfAStartingServerIsRefused(t *testing.T) {
	afterFiveMessages(t, func(t *testing.T, p *slowPath, option subscriber.Option) {
		p.api(t, "STREAM.PURGE.S", map[string]int{"keep": 1})
		p.route.setEdit(replacing(`"consumer_seq":5`, `"consumer_seq":0`, `"stream_seq":5`, `"stream_seq":0`))
		starting := time.AfterFunc(time.Second, func() { p.route.setEdit(nil) })
		r, _ := p.program(t, taking(t, 0), option)
		if starting.Stop() {
			t.Error("Subscribe has accepted the empty state")
		}
		time.Sleep(3 * time.Second)
		r.expectNoReport(t)
	})
}

func TestWorkersRefuseAConsumerThatDurableHasRaised(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		r := p.prefetcher(t, new(passLog))
		_, err := r.SubscribeFunc("a", taking(t, 0), asWorkers)
		if err == nil || !strings.Contains(err.Error(), "is from Durable") {
			t.Error(err)
		}
	})
}

func TestLargeEarlyMessagesAreNotDropped(t *testing.T) {
	for _, size := range []int{4000, 30_000} {
		onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
			var log passLog
			r := p.prefetcher(t, &log, subscriber.MaxPending(1000, 10_000))
			p.route.delayOne(0, never)
			p.fillPairs(t, 20, size)
			time.Sleep(30 * time.Second)
			log.expect(t, 1, evenUpTo(80)...)
			testenv.Must(t, r.Report().ReplayErr)
		})
	}
}

func TestDrainWithEarlyMessages(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		var log passLog
		r := p.prefetcher(t, &log)
		p.route.delayOne(0, never)
		p.fillPairs(t, 10, 1)
		time.Sleep(time.Second)
		testenv.Must(t, r.Drain(t.Context()))
		log.expect(t, 1, evenUpTo(40)...)
		p.program(t, log.handler(taking(t, 0)), asDurable)
		time.Sleep(6 * time.Second)
		log.expect(t, 1, evenUpTo(60)...)
	})
}

// In a cluster, a new message can come before those that were lost with the connection.
func TestEarlyMessageDoesNotEndTheCatchUp(t *testing.T) {
	const lost = 42
	for want, removed := range map[string][]uint64{"no message was missed": nil, "unknown": {lost}} {
		t.Run(want, func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				var log passLog
				r := p.prefetcher(t, &log)
				p.route.delayOne(0, never)
				p.fillPairs(t, 1, 1)
				time.Sleep(time.Millisecond)
				p.route.setEdit(replacing(`"max_ack_pending":256`, `"max_ack_pending":  1`)) // so the limit stays raised
				testenv.Must(t, r.conn.Load().Close())
				r.events.Next(t, subscriber.EventResumed)
				time.Sleep(100 * time.Millisecond)
				p.fillPairs(t, 1, 1)
				time.Sleep(2 * time.Second)
				r.expectNoReport(t)
				for _, seq := range removed {
					p.api(t, "STREAM.MSG.DELETE.S", map[string]uint64{"seq": seq})
				}
				time.Sleep(5 * time.Second)
				log.expect(t, 1, evenUpTo(44, removed...)...)
				r.expectReport(t, want)
			})
		})
	}
}

// An earlier run has fetched the messages 1 to 5, and has acked the first. nats-server 2.10 keeps the purged ones as unacked.
func TestDurableContinuesAfterAPurge(t *testing.T) {
	testenv.NeedAll(t)
	for name, tc := range map[string]struct {
		subjects string
		want     []uint64
	}{
		"in the middle": {"aabaa", []uint64{2, 4, 5, 6}},
		"several":       {"ababa", []uint64{3, 5, 6}},
		"the last":      {"aaaab", []uint64{2, 3, 4, 6}},
		"all":           {"abbbb", []uint64{6}},
	} {
		t.Run(name, func(t *testing.T) {
			keepers(t, func(t *testing.T, keep keeper) {
				b := startStreaming(t, keep)
				b.add(t, "S", nil, "s.*")
				b.addConsumer(t, map[string]any{"filter_subject": "s.*", "ack_wait": 5 * time.Second, "max_ack_pending": 256})
				for _, token := range tc.subjects {
					b.store(t, "s."+string(token), 0, 1)
				}
				earlier := connect(t, b.url, subscriber.Config{})
				taken := mustSubscribe(t, earlier, "taken")
				flush(t, earlier)
				testenv.Must(t, b.pub.PublishMsg(within(t), &publisher.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.d", Reply: "taken", Data: []byte("5")}))
				_, err := b.pub.Request(within(t), take(t, taken, 5)[0].Reply, nil)
				testenv.Must(t, err)
				b.api(t, "STREAM.PURGE.S", map[string]string{"filter": "s.b"})
				r := newCutReader(t, b.url, newDoor().dial)
				s := replaying(t, r.Subscriber, "s.*", subscriber.Durable("d"))
				b.store(t, "s.a", 0, 1)
				for i, m := range take(t, s, len(tc.want)) {
					if m.Sequence != tc.want[i] {
						t.Fatalf("got %d, want %d", m.Sequence, tc.want[i])
					}
				}
				if e := r.events.Next(t, subscriber.EventCaughtUp); e.NoneMissed {
					t.Errorf("the purge is not reported:\n%v", &r.events)
				}
			})
		})
	}
}

// The login refuses the ack subjects that the reader makes up, as one for only their newer form does.
func TestPurgeCheckNeedsNoPermission(t *testing.T) {
	permissions := &broker.Permissions{Publish: broker.Subjects{Deny: []string{"$JS.ACK.S.d.*.*.*.0.0"}}}
	cfg := broker.Config{NoAuthUser: "u", Users: []broker.User{{Name: "u", Permissions: permissions}}}
	onSlowPath(t, cfg, func(t *testing.T, p *slowPath) {
		p.addConsumer(t, map[string]any{"filter_subject": "a", "ack_wait": 5 * time.Second, "max_ack_pending": 2})
		p.fillPairs(t, 3, 1)
		p.api(t, "STREAM.MSG.DELETE.S", map[string]uint64{"seq": 3})
		held := take(t, p.takeWithoutAck(t, 2), 2)
		var log passLog
		r, _ := p.program(t, log.handler(taking(t, 0)), asDurable)
		for range 6 {
			time.Sleep(time.Second)
			for _, m := range held {
				testenv.Must(t, p.pub.PublishMsg(t.Context(), &publisher.Msg{Subject: m.Reply, Data: []byte("+WPI")}))
			}
		}
		testenv.Must(t, r.Flush(t.Context()))
		if len(r.events.All(subscriber.EventReplayFailed)) > 0 {
			t.Error(&r.events)
		}
	})
}
