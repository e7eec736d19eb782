package subscriber

import (
	"testing"
	"time"

	"vigil/internal/jsapi"
)

// A Durable reads every second message of a work queue, and another program has finished the others. Its first delivery
// announces 50 more. After an outage, only 4 are pending. If the server has also forgotten that delivery, it has crashed
// before it stored the others.
func TestCrashRemovesOnlyAnnouncedMessages(t *testing.T) {
	for hasCrashed, wantLoss := range map[bool]bool{true: false, false: true} {
		now := time.Unix(100, 0)
		stream := &jsapi.Stream{
			Created: time.Unix(1, 0), Timestamp: now,
			State: jsapi.StreamState{Messages: 10, FirstSeq: 1, LastSeq: 10},
		}
		c := cursor{durable: true}
		start := func(consumer *jsapi.Consumer) {
			c.continueWith(stream, consumer, false, now)
			c.consumerStarted(consumer, now)
		}
		deliver := func(consumerSeq, streamSeq, pending uint64) {
			c.handleDelivery(&jsapi.Delivery{Consumer: []byte("d"), ConsumerSeq: consumerSeq, StreamSeq: streamSeq, Times: 1, Pending: pending}, "", now)
		}
		start(&jsapi.Consumer{Name: "d", NumPending: 5})
		deliver(1, 1, 50)
		c.handleLoss(now)

		stream.State = jsapi.StreamState{Messages: 4, FirstSeq: 3, LastSeq: 10}
		if hasCrashed {
			start(&jsapi.Consumer{Name: "d", NumPending: 5})
			deliver(1, 1, 4)
		} else {
			at := jsapi.Position{Consumer: 1, Stream: 1}
			start(&jsapi.Consumer{Name: "d", NumPending: 4, Delivered: at, AckFloor: at})
		}
		for n := range uint64(4) {
			deliver(n+2, 2*n+3, 3-n)
		}
		c.endCheck(c.beginCheck(now), stream, now)
		var dropped int64
		for _, r := range c.takeReports(now) {
			dropped += r.dropped
		}
		if (dropped > 0) != wantLoss {
			t.Errorf("crashed: %v; %d messages are reported as removed", hasCrashed, dropped)
		}
	}
}
