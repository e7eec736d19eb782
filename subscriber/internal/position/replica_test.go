package position

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// The stream grows from 5 to 9 during an outage. The next consumer has nothing pending, because its
// replica is stuck, or because the messages have other subjects.
func TestCatchUpWaitsForTheReplica(t *testing.T) {
	for _, tc := range []struct {
		name       string
		replicas   int
		deliveries []uint64
		heartbeat  uint64 // its position; 0 for no heartbeat
		want       []Report
	}{
		{"no replicas", 1, nil, 0, []Report{{NoneMissed: true}}},
		{"no position yet", 3, nil, 0, nil},
		{"stuck", 3, nil, 5, nil},
		{"stuck in the backlog", 3, []uint64{6}, 7, nil},
		{"other subjects", 3, nil, 9, []Report{{NoneMissed: true}}},
		{"late replica", 3, []uint64{6, 9}, 0, []Report{{Late: 2, NoneMissed: true}}},
	} {
		now := time.Unix(100, 0)
		stream := &jsapi.Stream{Created: time.Unix(1, 0), Config: jsapi.StreamConfig{Replicas: tc.replicas}}
		var c Cursor
		startAt := func(end uint64) {
			stream.State = jsapi.StreamState{Messages: end, FirstSeq: 1, LastSeq: end}
			c.startNew(stream, now)
			c.ConsumerStarted(&jsapi.Consumer{Name: "c"}, now)
		}
		startAt(5)
		c.HandleLoss(now, now)
		startAt(9)
		var delivered uint64
		for _, seq := range tc.deliveries {
			delivered++
			d := jsapi.Delivery{Consumer: []byte("c"), ConsumerSeq: delivered, StreamSeq: seq, Times: 1}
			c.handleDelivery(&d, "", now)
		}
		if tc.heartbeat > 0 {
			c.HandleStatus(&jsapi.Status{Kind: jsapi.Idle, ConsumerSeq: delivered, StreamSeq: tc.heartbeat}, now, now)
		}
		c.EndCheck(c.BeginCheck(now), stream, "", now)
		got := c.TakeReports(now)
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", tc.name, got, tc.want)
		}
	}
}

func TestDurableCatchUpWaitsForTheReplica(t *testing.T) {
	now := time.Unix(100, 0)
	stream := &jsapi.Stream{
		Created: time.Unix(1, 0),
		Config:  jsapi.StreamConfig{Replicas: 3},
		State:   jsapi.StreamState{Messages: 9, FirstSeq: 1, LastSeq: 9},
	}
	for position, want := range map[uint64]bool{0: false, 5: true, 9: false} { // 0 is not reliable
		at := jsapi.Position{Consumer: position, Stream: position}
		consumer := &jsapi.Consumer{Name: "d", Delivered: at, AckFloor: at}
		c := Cursor{durable: true}
		c.startWith(stream, consumer, now)
		c.ConsumerStarted(consumer, now)
		if waits := c.catchUp.phase == awaitsBacklog; waits != want {
			t.Errorf("at %d: waits: %v, want %v", position, waits, want)
		}
	}
}
