package position

import (
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// The reader had 10 deliveries when it asked for its consumer, and its open request has brought 3 more since.
func TestOwnLateDeliveriesShowNoOtherProgram(t *testing.T) {
	var s sharing
	for delivered, want := range map[uint64]bool{9: true, 10: false, 11: false, 13: false, 14: true} {
		consumer := jsapi.Consumer{Requests: 1, Delivered: jsapi.Position{Consumer: delivered, Active: time.Unix(1, 0)}}
		if got := s.hasOtherRead(&consumer, 11, 14); got != want {
			t.Errorf("%d deliveries: got %v", delivered, got)
		}
	}
}
