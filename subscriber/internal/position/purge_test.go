package position

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

func TestOnlyDeletedDeliveriesAreAcked(t *testing.T) {
	consumer := &jsapi.Consumer{Name: "d", Unacked: 3, AckFloor: jsapi.Position{Stream: 4}, Delivered: jsapi.Position{Consumer: 20, Stream: 9}}
	consumer.Config.AckPolicy = jsapi.AckExplicit
	var stream jsapi.Stream
	stream.Config.Name = "S"
	stream.State.Deleted = []uint64{4, 5, 9, 10}
	for latest, prefix := range map[string]string{
		"":                              "$JS.ACK.S.d.1.",
		"$JS.ACK.OLD.d.1.2.2.0.0":       "$JS.ACK.S.d.1.",
		"$JS.ACK.hub.acc.S.d.1.2.2.0.0": "$JS.ACK.hub.acc.S.d.1.",
	} {
		var c Cursor
		c.reclaim.ackSubject = latest
		got := c.PurgedAcks(consumer, &stream)
		if !slices.Equal(got, []string{prefix + "5.20.0.0", prefix + "9.20.0.0"}) {
			t.Errorf("after %q: got %v", latest, got)
		}
	}
}

func TestDeletedDeliveryIsNotAckedWithAckPolicyAll(t *testing.T) {
	consumer := &jsapi.Consumer{Name: "d", Unacked: 3, Delivered: jsapi.Position{Consumer: 3, Stream: 3}}
	consumer.Config.AckPolicy = "all"
	var stream jsapi.Stream
	stream.Config.Name = "S"
	stream.State.Deleted = []uint64{2}
	got := new(Cursor).PurgedAcks(consumer, &stream)
	if len(got) > 0 {
		t.Errorf("%v also acks message 1", got)
	}
}

func TestOnlyAWaitingReaderLooksForAPurge(t *testing.T) {
	for name, tc := range map[string]struct {
		unhandled, early int
		isStalled        bool
		want             []int64
	}{
		"idle":    {0, 0, false, nil},
		"busy":    {2, 1, true, nil},
		"blocked": {1, 1, false, []int64{3, 23}},
		"stalled": {0, 0, true, []int64{3, 23}},
	} {
		var c Cursor
		c.unacked = unackedMsgs{unhandled: make([]unackedMsg, tc.unhandled), early: tc.early}
		var got []int64
		for second := range int64(30) {
			isDue := c.TakePurgeCheck(tc.isStalled, time.Unix(second, 0))
			if isDue {
				got = append(got, second)
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: checks at %v s, want %v", name, got, tc.want)
		}
	}
}
