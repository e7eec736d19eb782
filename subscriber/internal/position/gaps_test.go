package position

import (
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// A mirror with a filter skips sequences, and keeps the origin's times. Only a late message makes the gap before it suspect.
func TestGapBeforeAnOldMessage(t *testing.T) {
	filtered := &jsapi.Source{Filter: "a"}
	for name, tc := range map[string]struct {
		mirror    *jsapi.Source
		age       time.Duration
		isSuspect bool
	}{
		"new message":         {nil, 0, false},
		"delayed reader":      {nil, 500 * time.Millisecond, true},
		"far mirror":          {filtered, 500 * time.Millisecond, false},
		"disconnected mirror": {filtered, 2 * time.Second, true},
	} {
		now := time.Unix(1000, 0)
		stream := &jsapi.Stream{Config: jsapi.StreamConfig{Mirror: tc.mirror}, Created: time.Unix(1, 0), Timestamp: now}
		var c Cursor
		c.startNew(stream, now)
		c.ConsumerStarted(&jsapi.Consumer{Name: "c"}, now)
		c.awaited = 10
		c.checkReady(now)
		c.EndCheck(c.BeginCheck(now), stream, "", now)

		now = now.Add(time.Minute)
		d := jsapi.Delivery{Consumer: []byte("c"), Times: 1, ConsumerSeq: 1, StreamSeq: 5, Stored: now.Add(-tc.age).UnixNano()}
		if kind := c.handleDelivery(&d, "a", now); kind != NewDelivery {
			t.Fatalf("%s: the delivery has the kind %v", name, kind)
		}
		if got := c.ledger.hasGaps(); got != tc.isSuspect {
			t.Errorf("%s: the gap is suspect: %t, want %t", name, got, tc.isSuspect)
		}
	}
}
