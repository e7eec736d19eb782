package position

import (
	"testing"

	"vigil/internal/protocol/jsapi"
)

func TestPrefetchOfASoleReader(t *testing.T) {
	const ourUnacked, lastSeq = 1, 10
	alone := jsapi.Consumer{Requests: 1}
	moreUnacked := jsapi.Consumer{Requests: 1, Unacked: ourUnacked + 1}
	laterDelivery := alone
	laterDelivery.Delivered.Stream = lastSeq + 1
	for _, c := range []struct {
		name   string
		checks []jsapi.Consumer
		want   int
	}{
		{"one answer overtakes a delivery", []jsapi.Consumer{laterDelivery}, jsapi.MaxPrefetch},
		{"two do, but not in a row", []jsapi.Consumer{moreUnacked, alone, laterDelivery}, jsapi.MaxPrefetch},
		{"unknown deliveries twice in a row", []jsapi.Consumer{moreUnacked, laterDelivery}, 1},
		{"another request", []jsapi.Consumer{{Requests: 2, Unacked: ourUnacked + 1}}, 1},
	} {
		cursor := Cursor{lastSeq: lastSeq, prefetch: prefetch{limit: jsapi.MaxPrefetch}, sharing: sharing{soleChecks: 2}}
		limit := jsapi.MaxPrefetch
		for _, consumer := range c.checks {
			consumer.Config.MaxAckPending = limit
			limit = cursor.ChoosePrefetch(&consumer, ourUnacked)
		}
		if limit != c.want {
			t.Errorf("%s: max_ack_pending is %d, want %d", c.name, limit, c.want)
		}
	}
}
