package publisher_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// playMappedStream acks the messages of a subject that the API does not list, as after a mapping or an import.
func playMappedStream(t *testing.T, b *brokertest.Broker, subject string, isSilent *atomic.Bool) *subscriber.Subscriber {
	return serve(t, b, subject, func(m *subscriber.Msg) {
		if !isSilent.Load() {
			_ = m.Respond(t.Context(), []byte(`{"stream":"PARTS","seq":1}`))
		}
	})
}

// storeNew passes n messages to StoreAsync, each with a new subject.
func storeNew(t *testing.T, pub *publisher.Publisher, from, n int) {
	for i := range n {
		testenv.Must(t, storeAsync(t.Context(), pub, fmt.Sprint("parts.", from+i), nil))
	}
}

func TestMappedSubjectOutlastsAnElection(t *testing.T) {
	for _, fault := range []string{"away", "silent"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, isSilent := brokertest.Start(t, brokertest.Config{JetStream: true}), new(atomic.Bool)
				stream, pub := playMappedStream(t, b, "parts.*", isSilent), connectTo(t, b, publisher.Config{OnEvent: func(publisher.Event) {}})
				storeNew(t, pub, 0, 1)
				testenv.Must(t, pub.Flush(t.Context()))
				isSilent.Store(true)
				if fault == "away" {
					testenv.Must(t, stream.Close())
				}
				storeNew(t, pub, 1, 200)
				time.AfterFunc(10*time.Second, func() { playMappedStream(t, b, "parts.*", new(atomic.Bool)) })
				testenv.MustGet[publisher.Stored](t)(pub.Store(withinAMinute(t), "parts.new", nil))
				testenv.Must(t, pub.Flush(withinAMinute(t)))
			})
		})
	}
}

// The API shows the stream during its election, but that does not prove a typo.
func TestMappedSubjectOutlastsALostLeader(t *testing.T) {
	const healthy = `{"config":{"subjects":["mapped.>"]},"cluster":{"leader":"a","replicas":[{},{}]}}`
	const leaderless = `{"config":{"subjects":["mapped.>"]},"cluster":{"replicas":[{},{}]}}`
	const unavailable = `{"error":{"code":503,"err_code":10008}}`
	for name, answers := range map[string][]string{ // the first follows the first ack, and the last is repeated
		"a replica answers":                   {healthy, leaderless},
		"the leader answers, then steps down": {healthy, healthy, unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t, brokertest.Config{})
				serve(t, b, jsapi.StreamNames, func(m *subscriber.Msg) { _ = m.Respond(t.Context(), []byte(`{}`)) })
				serve(t, b, jsapi.StreamInfoOf("PARTS"), func(m *subscriber.Msg) {
					time.Sleep(time.Millisecond) // so the answer is later than the failed attempt
					_ = m.Respond(t.Context(), []byte(answers[0]))
					if len(answers) > 1 {
						answers = answers[1:]
					}
				})
				stream, pub := playMappedStream(t, b, "parts.*", new(atomic.Bool)), connectTo(t, b, publisher.Config{OnEvent: func(publisher.Event) {}})
				testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "parts.0", nil))
				time.Sleep(time.Second)
				testenv.Must(t, stream.Close())
				election := time.AfterFunc(10*time.Second, func() { playMappedStream(t, b, "parts.*", new(atomic.Bool)) })
				defer election.Stop()
				testenv.MustGet[publisher.Stored](t)(pub.Store(withinAMinute(t), "parts.1", nil))
			})
		})
	}
}

// More messages wait than can have attempts at a time.
func TestMappedSubjectsFailTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		stream, pub := playMappedStream(t, b, "parts.*", new(atomic.Bool)), connectToOrders(t, b, publisher.Config{OnEvent: func(publisher.Event) {}})
		storeNew(t, pub, 0, 1)
		testenv.Must(t, errors.Join(pub.Flush(t.Context()), stream.Close()))
		began, n := time.Now(), testenv.Pick(500, 9000, 9000)
		storeNew(t, pub, 1, n)
		testenv.Must(t, storeAsync(t.Context(), pub, "orders.new", nil))
		err := pub.Flush(withinAMinute(t))
		failed, _ := errors.AsType[*publisher.StoreError](err)
		took := time.Since(began)
		if failed == nil || failed.Messages != int64(n) || took < jsapi.ElectionTimeout || took > 20*time.Second {
			t.Fatalf("after %v: %v", took, err)
		}
		if !errors.Is(err, publisher.ErrNoStream) || !strings.Contains(err.Error(), "or stream PARTS is away") {
			t.Error(err)
		}

		time.Sleep(time.Hour) // the next outage gets the whole wait again
		storeNew(t, pub, n+1, 1)
		time.Sleep(10 * time.Second)
		playMappedStream(t, b, "parts.*", new(atomic.Bool))
		testenv.Must(t, pub.Flush(withinAMinute(t)))
	})
}

// After a mapping, the API shows the stream, but not the subject.
func TestTypoDoesNotUseUpTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		stream, pub := playMappedStream(t, b, "parts.0", new(atomic.Bool)), connectTo(t, b, publisher.Config{OnEvent: func(publisher.Event) {}})
		testenv.MustGet[publisher.StreamConfig](t)(pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "PARTS", Subjects: []string{"mapped.>"}}))
		expectFailureAfter := func(subject string, least, most time.Duration) {
			t.Helper()
			began := time.Now()
			_, err := pub.Store(withinAMinute(t), subject, nil)
			if took := time.Since(began); !errors.Is(err, publisher.ErrNoStream) || took < least || took > most {
				t.Errorf("%s, after %v: %v", subject, took, err)
			}
		}
		testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "parts.0", nil))
		expectFailureAfter("parts.typo", 0, 2*time.Second)

		testenv.MustGet[*publisher.Msg](t)(pub.Request(t.Context(), jsapi.Prefix+"STREAM.DELETE.PARTS", nil))
		testenv.Must(t, stream.Close())
		expectFailureAfter("parts.0", jsapi.ElectionTimeout, 20*time.Second)
	})
}

func TestFullStreamIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, events := brokertest.Start(t, brokertest.Config{JetStream: true}), new(eventlog.Log)
		pub := connectTo(t, b, publisher.Config{OnEvent: events.Add})
		testenv.MustGet[publisher.StreamConfig](t)(pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, WorkQueue: true, MaxBytes: 3000}))
		testenv.MustGet[publisher.Stored](t)(pub.Store(t.Context(), "jobs", make([]byte, 2000)))
		var last *publisher.PendingStore
		for range 3 {
			last = testenv.MustGet[*publisher.PendingStore](t)(pub.StoreAsync(t.Context(), "jobs", make([]byte, 2000)))
		}
		_, waitErr := last.Wait(withinAMinute(t))
		r := pub.Report()
		if _, isDeaf := r.Status.Deaf(); r.Unstored != 3 || r.At.Sub(r.StoreStuckSince) != time.Minute || isDeaf {
			t.Errorf("%d messages wait since %v; deaf: %t", r.Unstored, r.StoreStuckSince, isDeaf)
		}
		for _, err := range []error{waitErr, pub.Flush(withinAMinute(t)), pub.Drain(withinAMinute(t))} {
			_, isResult := errors.AsType[*publisher.JetStreamError](err)
			if !errors.Is(err, context.DeadlineExceeded) || isResult || !strings.Contains(err.Error(), "stream JOBS refuses messages") {
				t.Error(err)
			}
		}
		delays := events.All(publisher.EventStoreDelayed)
		for _, want := range []string{"stream JOBS", "10077", "3 messages waiting", "raise the limit", "call Store"} {
			if e := delays[len(delays)-1]; !strings.Contains(e.Err.Error(), want) {
				t.Errorf("no %q in %v", want, e.Err)
			}
		}
	})
}

func TestStreamWithoutAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		pub := connectTo(t, b, publisher.Config{OnEvent: func(publisher.Event) {}})
		config := `{"name":"PARTS","subjects":["parts.*"],"no_ack":true}`
		testenv.MustGet[*publisher.Msg](t)(pub.Request(t.Context(), jsapi.Prefix+"STREAM.CREATE.PARTS", []byte(config)))
		storeNew(t, pub, 0, 100)
		_, storeErr := pub.Store(withinAMinute(t), "parts.new", nil)
		for _, err := range []error{storeErr, pub.Flush(withinAMinute(t))} {
			if !strings.Contains(fmt.Sprint(err), "stream PARTS has no_ack") || errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
		}
	})
}

// Such a stream acks a second copy, so its silence means that its leader hangs.
func TestReplicatedStreamWithoutAcksOutlastsAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, isSilent := brokertest.Start(t, brokertest.Config{}), new(atomic.Bool)
		serve(t, b, jsapi.StreamInfoOf("PARTS"), func(m *subscriber.Msg) {
			_ = m.Respond(t.Context(), []byte(`{"config":{"name":"PARTS","subjects":["parts.*"],"no_ack":true,"num_replicas":3}}`))
		})
		playMappedStream(t, b, "parts.*", isSilent)
		pub := connectTo(t, b, publisher.Config{OnEvent: func(publisher.Event) {}})
		testenv.MustGet[publisher.Stored](t)(pub.Store(withinAMinute(t), "parts.first", nil))
		isSilent.Store(true)
		time.AfterFunc(12*time.Second, func() { isSilent.Store(false) })
		storeNew(t, pub, 0, 10)
		testenv.Must(t, pub.Flush(withinAMinute(t)))
	})
}

// BenchmarkWaitAtAFullStream measures a Wait whose context has ended. Its time must not grow with the number of stuck subjects,
// because a program may wait for each of its messages with one deadline.
func BenchmarkWaitAtAFullStream(b *testing.B) {
	for _, subjects := range []int{200, 20_000} {
		b.Run(fmt.Sprint(subjects), func(b *testing.B) {
			s := natsserver.Start(b, server.Options{JetStream: true, StoreDir: b.TempDir()})
			pub := connect(b, s.ClientURL(), publisher.Config{OnEvent: func(publisher.Event) {}})
			config := []byte(`{"name":"FULL","subjects":["full.*"],"max_msgs":1,"discard":"new"}`)
			testenv.MustGet[*publisher.Msg](b)(pub.Request(within(b), "$JS.API.STREAM.CREATE.FULL", config))
			var last *publisher.PendingStore
			for i := range subjects {
				last = testenv.MustGet[*publisher.PendingStore](b)(pub.StoreAsync(b.Context(), fmt.Sprint("full.", i), nil))
			}
			ended, cancel := context.WithCancel(b.Context())
			cancel()
			testenv.Eventually(b, "an error with the cause", func() bool {
				_, err := last.Wait(ended)
				return strings.Contains(fmt.Sprint(err), "waiting to be stored")
			})
			for b.Loop() {
				_, _ = last.Wait(ended)
			}
			unlimited := []byte(`{"name":"FULL","subjects":["full.*"]}`) // otherwise Close would wait for a minute
			testenv.MustGet[*publisher.Msg](b)(pub.Request(within(b), "$JS.API.STREAM.UPDATE.FULL", unlimited))
			testenv.Must(b, pub.Flush(within(b)))
		})
	}
}
