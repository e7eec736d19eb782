package broker

import (
	"testing"
	"time"
)

// After a stall, the PONG of an earlier PING arrives right after a new PING.
func TestEarlierPongIsNoRoundTrip(t *testing.T) {
	var p leafPath
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	p.addPing(at(0))
	p.addPing(at(5))
	p.addPong(at(50))
	p.addPing(at(54))
	p.addPong(at(55))
	p.addPong(at(104))
	if rtt := p.get().MinRTT; rtt != 50*time.Millisecond {
		t.Errorf("the shortest round trip is %v, but each took 50 ms", rtt)
	}
}
