package position

import (
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// A Durable reads the odd messages of a work queue, and another program has finished the even ones. The second delivery
// announces 50 more. After an outage, only 3 of them are left. If the server has also forgotten that delivery, it has crashed
// before it stored the others. Otherwise they were removed.
func TestCrashRemovesOnlyAnnouncedMessages(t *testing.T) {
	for _, hasCrashed := range []bool{true, false} {
		now := time.Unix(100, 0)
		stream := &jsapi.Stream{
			Created: time.Unix(1, 0), Timestamp: now, Config: jsapi.StreamConfig{Retention: jsapi.WorkQueue},
			State: jsapi.StreamState{Messages: 9, FirstSeq: 1, LastSeq: 9},
		}
		c := Cursor{durable: true}
		start := func(at jsapi.Position, pending uint64) {
			consumer := &jsapi.Consumer{Name: "d", Delivered: at, AckFloor: at, NumPending: pending}
			c.startWith(stream, consumer, now)
			c.ConsumerStarted(consumer, now)
		}
		deliver := func(n, pending uint64) {
			d := jsapi.Delivery{Consumer: []byte("d"), ConsumerSeq: n, StreamSeq: 2*n - 1, Times: 1, Pending: pending}
			if c.handleDelivery(&d, "ack", now) == NewDelivery {
				c.Begin(c.unacked.unhandled[0].ID)
				c.Finish(nil, 1, func() time.Time { return now })
			}
		}
		start(jsapi.Position{}, 5)
		deliver(1, 4)
		deliver(2, 50)
		c.HandleLoss(now, now)

		if hasCrashed {
			start(jsapi.Position{Consumer: 1, Stream: 1}, 4)
			deliver(2, 3)
		} else {
			start(jsapi.Position{Consumer: 2, Stream: 3}, 3)
		}
		deliver(3, 2)
		deliver(4, 1)
		deliver(5, 0)
		stream.State = jsapi.StreamState{FirstSeq: 10, LastSeq: 9}
		c.EndCheck(c.BeginCheck(now), stream, "", now)
		reports := c.TakeReports(now)
		if len(reports) != 1 || (reports[0].Dropped == 0) != hasCrashed {
			t.Errorf("crashed: %v; the reports are %+v", hasCrashed, reports)
		}
	}
}
