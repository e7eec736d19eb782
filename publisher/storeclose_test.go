package publisher_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// runStoreJob runs test with a publisher from Connect, and with one from From. The broker has the stream ORDERS, and the work
// queue JOBS for 10 kB.
func runStoreJob(t *testing.T, test func(*testing.T, *job)) {
	for _, origin := range []string{"Connect", "From"} {
		t.Run(origin, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t, brokertest.Config{JetStream: true})
				j := &job{broker: b}
				admin := connectToOrders(t, b, publisher.Config{})
				_, err := admin.EnsureStream(t.Context(), publisher.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"}, WorkQueue: true, MaxBytes: 10_000})
				testenv.Must(t, errors.Join(err, admin.Close()))
				if origin == "From" {
					cfg := subscriber.Config{Dial: b.Dial, OnEvent: j.events.Add}
					sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), cfg))
					j.Publisher = testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
				} else {
					j.Publisher = connectTo(t, b, publisher.Config{OnEvent: j.events.Add})
				}
				defer j.Close()
				test(t, j)
			})
		})
	}
}

func (j *job) store(t *testing.T, subject string, n, size int) {
	for range n {
		testenv.Must(t, storeAsync(t.Context(), j.Publisher, subject, make([]byte, size)))
	}
}

func TestCloseWaitsForStoresInAFault(t *testing.T) {
	type fault func(*brokertest.Broker, testing.TB)
	for name, tc := range map[string]struct{ begin, end fault }{
		"hang": {(*brokertest.Broker).Freeze, (*brokertest.Broker).Thaw},
		"cut":  {func(b *brokertest.Broker, t testing.TB) { b.BlackHole(t, brokertest.Both) }, (*brokertest.Broker).Heal},
	} {
		for _, isDetected := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", isDetected), func(t *testing.T) {
				runStoreJob(t, func(t *testing.T, j *job) {
					tc.begin(j.broker, t)
					if isDetected {
						j.events.Nth(t, publisher.EventLost, 1)
					}
					j.store(t, "orders.new", 1000, 100)
					defer time.AfterFunc(12*time.Second, func() { tc.end(j.broker, t) }).Stop()
					testenv.Must(t, j.Close())
					reports := j.events.All(publisher.EventCloseDelayed)
					if len(reports) != 1 || reports[0].Unconfirmed.Messages != 1000 || reports[0].MaxWait != time.Minute {
						t.Errorf("the wait has these reports: %v", reports)
					}
				})
			})
		}
	}
}

func TestCloseWaitsForASlowUploadOfStores(t *testing.T) {
	runStoreJob(t, func(t *testing.T, j *job) {
		j.broker.Bandwidth(t, 100_000)
		j.store(t, "orders.new", 50, 10_000)
		testenv.Must(t, j.Close())
	})
}

func TestCloseEndsIfNoConnectionCarriesTheMessage(t *testing.T) {
	runStoreJob(t, func(t *testing.T, j *job) {
		j.broker.Bandwidth(t, 2000) // the PONGs are too late, and the network shows no progress
		j.store(t, "orders.new", 1, 700_000)
		wantUnsent(t, j.Close(), 1)
	})
}

func TestCloseFollowsASlowWorker(t *testing.T) {
	runStoreJob(t, func(t *testing.T, j *job) {
		j.store(t, "jobs", 150, 100)
		worker := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), j.broker.URL(), subscriber.Config{Dial: j.broker.Dial}))
		defer worker.Close()
		_, err := worker.SubscribeFunc("jobs", func(*subscriber.Msg) { time.Sleep(100 * time.Millisecond) }, subscriber.Replay(subscriber.Workers("w")))
		testenv.Must(t, errors.Join(err, j.Close()))
		time.Sleep(time.Minute) // for the last jobs
	})
}

func TestRepeatsAreNoProgressForClose(t *testing.T) {
	runStoreJob(t, func(t *testing.T, j *job) {
		j.store(t, "jobs", 10, 6000)
		began := time.Now()
		wantUnsent(t, j.Close(), 9)
		if took := time.Since(began); took > 65*time.Second {
			t.Errorf("Close has taken %v", took)
		}
	})
}

func TestOtherErrorHidesNoFailure(t *testing.T) {
	for name, end := range map[string]func(*publisher.Publisher, context.Context) error{
		"Flush": (*publisher.Publisher).Flush,
		"Drain": (*publisher.Publisher).Drain,
		"Close": func(p *publisher.Publisher, _ context.Context) error { return p.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			runStoreJob(t, func(t *testing.T, j *job) {
				j.store(t, "bills", 3, 0)
				j.store(t, "jobs", 2, 6000) // the second one waits without end
				err := end(j.Publisher, withinAMinute(t))
				failed, ok := errors.AsType[*publisher.StoreError](err)
				_, isUnsent := errors.AsType[*publisher.UnsentError](err)
				if !ok || failed.Messages != 3 || !isUnsent && !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v", err)
				}
				if got := j.Report().Stats.Dropped.Messages; got != 3 {
					t.Errorf("Stats counts %d dropped messages", got)
				}
			})
		})
	}
}

func TestStoresAreNotAtRiskInALoss(t *testing.T) {
	for name, cfg := range map[string]publisher.Config{"default": {}, "Confirmed": {Confirmed: true}, "KeepUnconfirmed": {KeepUnconfirmed: 1 << 20}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, events := brokertest.Start(t, brokertest.Config{JetStream: true}), new(eventlog.Log)
				cfg.OnEvent = events.Add
				pub := connectToOrders(t, b, cfg)
				b.Freeze(t)
				testenv.Must(t, errors.Join(storeAsync(t.Context(), pub, "orders.1", nil), pub.Publish(t.Context(), "plain", nil),
					storeAsync(t.Context(), pub, "orders.2", nil)))
				time.Sleep(10 * time.Millisecond)
				b.Kill(t)
				lost := events.Next(t, publisher.EventLost)
				hasOnlyPlain := len(lost.AtRisk) == 1 && lost.AtRisk[0].Subject == "plain"
				if lost.Unconfirmed.Messages != 1 || hasOnlyPlain != (cfg.KeepUnconfirmed > 0) {
					t.Errorf("%v; at risk: %v", lost, lost.AtRisk)
				}
			})
		})
	}
}
