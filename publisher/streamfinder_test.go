package publisher_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/auth"
	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/internal/jsapi"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

const ordersNames = `{"total":1,"streams":["ORDERS"]}`

// inTurn is for answerLater. It repeats the last answer.
func inTurn(delay time.Duration, answers ...string) func(int64) (string, time.Duration) {
	return func(n int64) (string, time.Duration) { return answers[min(int(n), len(answers))-1], delay }
}

func TestPongIsNoReceiptBeforeTheLookup(t *testing.T) {
	for name, tc := range map[string]struct {
		names string
		info  string
		want  error
	}{
		"a stream":  {ordersNames, ordersInfo, context.DeadlineExceeded},
		"no stream": {`{}`, ordersInfo, nil},
		"no_ack":    {ordersNames, `{"config":{"subjects":["orders.>"],"no_ack":true}}`, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				answerLater(t, b, jsapi.StreamNames, inTurn(100*time.Millisecond, tc.names))
				answerLater(t, b, jsapi.StreamInfoOf("ORDERS"), inTurn(0, tc.info))
				serve(t, b, "orders.new", func(*subscriber.Msg) {})
				pub := connectTo(t, b, publisher.Config{Confirmed: true, NeedReceiver: true})
				err := pub.PublishSync(withinAMinute(t), "orders.new", nil)
				if !errors.Is(err, tc.want) {
					t.Errorf("got %v, want %v", err, tc.want)
				}
			})
		})
	}
}

func TestCloseCountsAMessageThatAwaitsItsLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		serve(t, b, ">", func(*subscriber.Msg) {})
		pub := connectTo(t, b, publisher.Config{NeedReceiver: true, CloseTimeout: 100 * time.Millisecond})
		testenv.Must(t, pub.Publish(t.Context(), "orders.new", nil))
		err := pub.Close()
		if left, ok := errors.AsType[*publisher.UnsentError](err); !ok || left.Unconfirmed.Messages != 1 {
			t.Errorf("Close: %v", err)
		}
	})
}

func TestLookupContinuesOnTheNextConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		answerLater(t, b, jsapi.StreamNames, inTurn(200*time.Millisecond, ordersNames))
		answerLater(t, b, jsapi.StreamInfoOf("ORDERS"), inTurn(0, ordersInfo))
		copies := answerLater(t, b, "orders.new", inTurn(time.Second, "", "", ordersAck))
		pub := connectTo(t, b, publisher.Config{Name: "checking", Confirmed: true, NeedReceiver: true})
		time.AfterFunc(100*time.Millisecond, func() { b.Client("checking").Reset(t) })
		testenv.Must(t, pub.PublishSync(withinAMinute(t), "orders.new", nil))
		if copies.Load() != 3 {
			t.Errorf("received after %d copies, but only the third gets an ack", copies.Load())
		}
	})
}

func TestMissingAPICostsOneShortWait(t *testing.T) {
	for name, tc := range map[string]struct {
		hasJetStream       bool
		denied, subscribed string
	}{
		"no JetStream":         {false, "other", "ticks.*"},
		"a subscriber to all":  {false, "other", ">"},
		"no permission to ask": {true, "$JS.>", "ticks.*"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const oneWay, count = 10 * time.Millisecond, 5
				cfg := brokertest.Config{JetStream: tc.hasJetStream, User: "admin", Password: "x"}
				cfg.Broker.Users = []broker.User{{Name: "admin", Proof: broker.Password("x")},
					{Name: "joe", Proof: broker.Password("x"), Permissions: &broker.Permissions{Publish: broker.Subjects{Deny: []string{tc.denied}}}}}
				b := brokertest.Start(t, cfg)
				address := b.URL()[strings.LastIndexAny(b.URL(), "@/")+1:]
				sub, err := subscriber.Connect(t.Context(), address, subscriber.Config{Dial: b.Dial, Auth: auth.Password("admin", "x")})
				testenv.Must(t, err)
				defer sub.Close()
				_, err = sub.SubscribeFunc(tc.subscribed, func(*subscriber.Msg) {})
				testenv.Must(t, errors.Join(err, sub.Flush(t.Context())))
				var events eventlog.Log
				pub, err := publisher.Connect(t.Context(), address, publisher.Config{Dial: b.Dial, Auth: auth.Password("joe", "x"), NeedReceiver: true, OnEvent: events.Add})
				testenv.Must(t, err)
				defer pub.Close()
				b.Latency(t, oneWay)

				limit := publisher.DefaultCloseTimeout
				for n := range count {
					began := time.Now()
					testenv.Must(t, pub.PublishSync(t.Context(), fmt.Sprint("ticks.", n), nil))
					if took := time.Since(began); took >= limit {
						t.Errorf("message %d took %v", n, took)
					}
					limit = 4 * oneWay // a lookup would be a second round trip
					time.Sleep(30 * time.Second)
				}
				if stats := pub.Stats(); len(events.All(publisher.EventServerError))+len(events.All(publisher.EventStoreDelayed)) > 0 || stats.OutMessages != count {
					t.Errorf("%d messages; events:\n%s", stats.OutMessages, &events)
				}
				testenv.Must(t, pub.Drain(t.Context()))
			})
		})
	}
}

func TestConfirmedIsDeafWhileItsStreamIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		var isSilent atomic.Bool
		serve(t, b, "orders.new", func(m *subscriber.Msg) {
			if !isSilent.Load() {
				_ = m.Respond(t.Context(), []byte(ordersAck))
			}
		})
		pub := connectTo(t, b, publisher.Config{Confirmed: true, NeedReceiver: true})
		testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "orders.new", nil))
		for _, want := range []bool{true, true, true, false} {
			isSilent.Store(want)
			testenv.Must(t, pub.Publish(t.Context(), "orders.new", nil))
			time.Sleep(4500 * time.Millisecond)
			if _, isDeaf := pub.Status().Deaf(); isDeaf != want {
				t.Errorf("Deaf is %v", isDeaf)
			}
		}
	})
}

// besideTwoStreams returns a publisher whose messages reach only a plain subscriber. The API lists AUDIT, and ORDERS on a
// second page. AUDIT answers STREAM.INFO after auditDelay. requests counts those to STREAM.NAMES.
func besideTwoStreams(t *testing.T, auditDelay time.Duration) (pub *publisher.Publisher, requests *atomic.Int64) {
	b := brokertest.Start(t)
	requests = new(atomic.Int64)
	serve(t, b, jsapi.StreamNames, func(m *subscriber.Msg) {
		requests.Add(1)
		answer := `{}`
		switch request := string(m.Data); {
		case strings.Contains(request, "offset"), strings.Contains(request, "orders."):
			answer = ordersNames
		case strings.Contains(request, "audit."):
			answer = `{"total":1,"streams":["AUDIT"]}`
		case !strings.Contains(request, "."):
			answer = `{"total":2,"streams":["AUDIT"]}`
		}
		_ = m.Respond(t.Context(), []byte(answer))
	})
	answerLater(t, b, jsapi.StreamInfoOf("AUDIT"), inTurn(auditDelay, `{"config":{"subjects":["audit.>"]}}`))
	answerLater(t, b, jsapi.StreamInfoOf("ORDERS"), inTurn(0, ordersInfo))
	serve(t, b, "*.*", func(*subscriber.Msg) {})
	return connectTo(t, b, publisher.Config{NeedReceiver: true}), requests
}

func TestMessageWaitsOnlyForItsOwnStream(t *testing.T) {
	const count = 150 // more than the publisher remembers for a silent stream
	for name, tc := range map[string]struct {
		auditDelay  time.Duration
		maxRequests int64
	}{"healthy": {0, 10}, "silent": {time.Hour, count + 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pub, requests := besideTwoStreams(t, tc.auditDelay)
				began := time.Now()
				for n := range 2 * count {
					testenv.Must(t, pub.PublishSync(t.Context(), fmt.Sprint(n%count, ".ticks"), nil))
				}
				_, isDeaf := pub.Status().Deaf()
				if took := time.Since(began); took > 300*time.Millisecond || isDeaf || requests.Load() > tc.maxRequests {
					t.Errorf("%d requests in %v; Deaf is %v", requests.Load(), took, isDeaf)
				}

				var calls sync.WaitGroup
				defer calls.Wait()
				for n := range 3 * count {
					calls.Go(func() {
						first := []string{"audit.", "orders.", "plain."}[n%3]
						err := pub.PublishSync(t.Context(), fmt.Sprint(first, n), nil)
						isPlain, took := first == "plain.", time.Since(began)
						if (err == nil) != isPlain || isPlain && took > time.Second {
							t.Errorf("%s%d: got %v after %v", first, n, err, took)
						}
					})
				}
			})
		})
	}
}

// A subscriber to ">" gets each request, and a server logs each one that it forbids.
func TestMissingAPIGetsNoRequestPerSubject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		var requests atomic.Int64
		serve(t, b, jsapi.StreamNames, func(*subscriber.Msg) { requests.Add(1) })
		serve(t, b, "ticks.*", func(*subscriber.Msg) {})
		pub := connectTo(t, b, publisher.Config{NeedReceiver: true})
		b.Latency(t, 10*time.Millisecond)
		for n := range 100 {
			testenv.Must(t, pub.Publish(t.Context(), fmt.Sprint("ticks.", n), nil))
		}
		testenv.Must(t, pub.Close())
		if requests.Load() > 2 {
			t.Errorf("%d requests, want at most one for the wildcard and one for a subject", requests.Load())
		}
	})
}

func TestSlowStreamWithoutAcksDelaysOnlyTheFirstMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		answerLater(t, b, jsapi.StreamNames, inTurn(0, ordersNames))
		answerLater(t, b, jsapi.StreamInfoOf("ORDERS"), inTurn(700*time.Millisecond, `{"config":{"subjects":["orders.>"],"no_ack":true}}`))
		serve(t, b, "orders.new", func(*subscriber.Msg) {})
		pub := connectTo(t, b, publisher.Config{NeedReceiver: true})
		testenv.Must(t, pub.PublishSync(t.Context(), "orders.new", nil))
		began := time.Now()
		testenv.Must(t, pub.PublishSync(t.Context(), "orders.new", nil))
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the second message took %v", took)
		}
	})
}

func TestSilentStreamCostsNoRequestPerID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds, perRound = 20, 40
		pub, requests := besideTwoStreams(t, time.Hour)
		for round := range rounds {
			for n := range perRound {
				subject := fmt.Sprint([]string{"prices.", "status."}[n%2], round*perRound+n)
				testenv.Must(t, pub.Publish(t.Context(), subject, nil))
			}
			testenv.Must(t, pub.Flush(t.Context()))
		}
		if requests.Load() > rounds*perRound/2 {
			t.Errorf("%d requests for %d subjects", requests.Load(), rounds*perRound)
		}
		err := pub.PublishSync(t.Context(), "audit.1", nil)
		if err == nil {
			t.Error("a message to the silent stream counts as received")
		}
	})
}
