package subscriber

import (
	"testing"
	"time"
)

func TestOutageBeginsWithLameDuckMode(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	var c connSignal
	c.recordTime(&Event{Kind: EventLameDuck, At: at(10)})
	if !c.isServerStopping(at(20)) || c.isServerStopping(at(200)) {
		t.Error("the time of lame duck mode is wrong")
	}
	c.recordTime(&Event{Kind: EventLost, At: at(20), Loss: &Loss{Cause: CauseClosed}})
	c.recordTime(&Event{Kind: EventResumed, At: at(21)})
	if c.lastOutage() != (offlineSpan{at(10), at(21)}) || c.isServerStopping(at(21)) {
		t.Errorf("%+v", c.lastOutage())
	}
}
