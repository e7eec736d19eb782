package position

import (
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/jsapi"
)

// The message may be too large for a request, and a consumer does not show that it starts at sequence 1.
func TestStateProvesAKnownEndThatIsTheFirstMessage(t *testing.T) {
	end := knownEnd{ID: ID{seq: 1, stored: 100}}
	for stored, want := range map[int64]endKind{100: endKept, 150: endUnknown} {
		state := jsapi.StreamState{Messages: 2, FirstSeq: 1, LastSeq: 2, FirstTime: time.Unix(0, stored), LastTime: time.Unix(0, 200)}
		if got := end.judgeState(&jsapi.Stream{State: state}).kind; got != want {
			t.Errorf("stored at %d: got %d, want %d", stored, got, want)
		}
	}
}

func TestUnknownPlaceIsNoAdviceToRepeatTheStream(t *testing.T) {
	err := skippedError(new(jsapi.Consumer), new(jsapi.Stream), 0, knownEnd{ID: ID{seq: 200, stored: 1e18}})
	if !strings.Contains(err.Error(), "reset it to the first message after 2001-09-09T01:46:40Z") {
		t.Error(err)
	}
}
