package subscriber

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/protocol/jsapi"
	"vigil/subscriber/internal/position"
)

// IsReaderReleased reports whether the Subscriber has no reference to the reader of s.
func IsReaderReleased(s *Subscription) bool {
	return s.reader.ctx.Err() != nil && len(s.subscriber.allReaders()) == 0
}

func TestRefusalCopiesNoSubscriptions(t *testing.T) {
	s := newQueue(t, Config{}).subscriber
	for i := range 100 {
		s.subs[&Subscription{subject: fmt.Sprint(i), queue: newMsgQueue(options{})}] = struct{}{}
	}
	forReaders := testing.AllocsPerRun(10, func() { s.allReaders() })
	for _, subject := range []string{"", "7"} {
		e := &PermissionError{Subscription: true, Subject: subject, Err: &connection.ServerError{}}
		if n := testing.AllocsPerRun(10, func() { s.handleRefused(e, 1) }); n > forReaders {
			t.Errorf("subject %q: %v allocations", subject, n)
		}
	}
	for sub := range s.subs {
		if (sub.queue.loopErr != nil) != (sub.subject == "7") {
			t.Errorf("subject %s has the error %v", sub.subject, sub.queue.loopErr)
		}
	}
}

func TestReadersTickTogetherAndNeverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval = 450 * time.Millisecond
		c := connSignal{began: time.Now()}
		for i := range 100 {
			for range 4 {
				wait := c.untilTick(interval)
				if wait < interval*3/4 || wait > interval {
					t.Errorf("the next tick is in %v", wait)
				}
				time.Sleep(wait)
			}
			if age := time.Since(c.began); age%interval != 0 {
				t.Errorf("the fourth tick is at %v", age)
			}
			time.Sleep(time.Duration(10*i) * time.Millisecond)
		}
	})
}

func TestDeliveryWakesWorkersOnlyForFreeHandler(t *testing.T) {
	for _, c := range []struct{ handlers, awaited, overdue, wakeUps int }{
		{handlers: 1, awaited: 1},
		{handlers: 2, awaited: 2},
		{handlers: 2, awaited: 1, overdue: 1},
		{handlers: 2, awaited: 1, wakeUps: 1},
	} {
		q := newQueue(t, Config{})
		q.opts.concurrency = c.handlers
		w := newWorkers(&streamReader{sub: q.Subscription, wake: make(chan struct{}, 1)})
		w.awaited = c.awaited
		for range c.overdue {
			w.jobs.MarkOverdue(position.ID{})
		}
		w.handleDelivery(message("s", "ack", "", "job"), &jsapi.Delivery{StreamSeq: 1})
		if len(w.wake) != c.wakeUps {
			t.Errorf("%+v: %d wake-ups", c, len(w.wake))
		}
	}
}

func TestDurableWithReuseAllocatesNoCopy(t *testing.T) {
	q := newQueue(t, Config{}, Reuse())
	q.read("data")
	r := q.consumer()
	defer r.stop()
	r.durable = &origin{passes: new(passes)}
	_, _, _ = r.next()
	if n := testing.AllocsPerRun(10, func() { r.message() }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
