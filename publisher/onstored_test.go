package publisher_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// slowOutbox is a program whose OnStored marks each row in a slow database.
type slowOutbox struct {
	*publisher.Publisher
	marked atomic.Int64
}

const markTime = 200 * time.Millisecond

// startSlowOutbox returns when the acks of all rows have arrived, and OnStored is busy with the first.
func startSlowOutbox(t *testing.T, rows, keep int) *slowOutbox {
	o, b := new(slowOutbox), brokertest.Start(t, brokertest.Config{JetStream: true})
	o.Publisher = connectToOrders(t, b, publisher.Config{
		Confirmed: true, NeedReceiver: true, KeepUnconfirmed: keep,
		OnStored: func(publisher.Msg, publisher.Stored) {
			time.Sleep(markTime)
			o.marked.Add(1)
		},
	})
	for range rows {
		testenv.Must(t, o.Publish(t.Context(), "orders.new", make([]byte, 1000)))
		synctest.Wait()
	}
	time.Sleep(markTime / 2)
	return o
}

// The buffer holds rows for over 10 s of OnStored. Publish must use the space of each row, and not wait for all.
func TestPublishKeepsThePaceOfOnStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := startSlowOutbox(t, 0, 100_000)
		for row := range 300 {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			err := o.Publish(ctx, "orders.new", make([]byte, 1000))
			cancel()
			if err != nil {
				t.Fatalf("row %d, when %d are marked: %v", row, o.marked.Load(), err)
			}
			if waiting := int64(row) - o.marked.Load(); waiting > 100 {
				t.Fatalf("%d rows wait, more than KeepUnconfirmed allows", waiting)
			}
		}
	})
}

// Each upload alone fills KeepUnconfirmed until OnStored returns.
func TestOnStoredDoesNotWaitForItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const uploads, keep = 3, 100_000
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		var pub *publisher.Publisher
		var receipts atomic.Int64
		pub = connectToOrders(t, b, publisher.Config{
			Confirmed: true, NeedReceiver: true, KeepUnconfirmed: keep,
			OnStored: func(m publisher.Msg, _ publisher.Stored) {
				if m.Subject == "orders.receipt" {
					receipts.Add(1)
				} else if err := pub.Publish(withinAMinute(t), "orders.receipt", nil); err != nil {
					t.Errorf("Publish in OnStored: %v", err)
				}
			},
		})
		for range uploads {
			testenv.Must(t, pub.Publish(t.Context(), "orders.upload", make([]byte, 2*keep)))
		}
		if err := pub.Drain(t.Context()); err != nil || receipts.Load() != uploads {
			t.Errorf("Drain returns %v, and %d of %d receipts are stored", err, receipts.Load(), uploads)
		}
	})
}

func TestDrainDoesNotWaitForOnStoredAfterItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deadline = 2 * time.Second
		o := startSlowOutbox(t, 100, 0)
		ctx, cancel := context.WithTimeout(t.Context(), deadline)
		defer cancel()
		began := time.Now()
		err := o.Drain(ctx)
		if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took > deadline+markTime {
			t.Errorf("Drain returns %v after %v", err, took)
		}
	})
}

// The later acks are queued when the client closes. A select between them and the close would drop them in half of the rounds.
func TestCloseWaitsForAllCallsOfOnStored(t *testing.T) {
	for range 10 {
		synctest.Test(t, func(t *testing.T) {
			b, isReady := brokertest.Start(t, brokertest.Config{JetStream: true}), make(chan struct{})
			var marked atomic.Int64
			pub := connectToOrders(t, b, publisher.Config{Confirmed: true, NeedReceiver: true, OnStored: func(publisher.Msg, publisher.Stored) {
				<-isReady
				marked.Add(1)
			}})
			for range 5 {
				testenv.Must(t, pub.Publish(t.Context(), "orders.new", nil))
				time.Sleep(100 * time.Millisecond)
			}
			time.AfterFunc(5*time.Second, func() { close(isReady) })
			err := pub.Close()
			if err != nil || marked.Load() != 5 {
				t.Errorf("Close returns %v after %d of 5 calls", err, marked.Load())
			}
		})
	}
}
