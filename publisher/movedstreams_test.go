package publisher

import (
	"testing"
	"time"
)

// A cluster without a domain cannot be queried, so only its acks show that it holds a subject.
func TestAcksOfTheClusterOutlastTheMovedStream(t *testing.T) {
	var known knownStreams
	origin, now := streamID{"vigil", "S"}, time.Now()
	known.moved.add(origin, false, now.Add(-time.Hour))
	known.recordAck(streamID{"", "S"}, "s.acked", now)
	known.moved.add(origin, true, now)
	known.setListed(origin, []string{"s.*"})
	if got := known.moved.add(origin, true, now.Add(movedWait)); got != movedWait {
		t.Errorf("sealed for %v, want %v", got, movedWait)
	}
	known.setListed(origin, nil)
	if !known.holds("s.acked") || known.holds("s.other") {
		t.Errorf("the subjects are %q, want only the acked one", known.subjects())
	}
}
