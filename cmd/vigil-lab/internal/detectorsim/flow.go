package detectorsim

//vigil:pure

import (
	"math/bits"
	"slices"
	"time"
)

// This file simulates one direction of a TCP connection. The comment on [stream] lists the simulated parts of TCP.

// segment is a TCP segment in the sender's queue.
type segment struct {
	at    time.Duration // when the segment was last sent; never if it was not sent yet
	state segmentState
}

// segmentState is the state of a segment, as far as its sender knows.
type segmentState uint8

const (
	unsent    segmentState = iota // waits for space in the congestion window
	inTransit                     // sent, and neither lost nor acknowledged as far as the sender knows
	lost                          // must be sent again
	acked                         // acknowledged, but an earlier segment is not
)

func (g segment) sent() bool { return g.state != unsent }

// flow is one direction of a stream: the state of its sender and of its receiver.
type flow struct {
	// The sender.
	segments     []segment // from the first unacknowledged one on
	firstSeq     int       // the number of segments[0]
	window       int       // the congestion window: the maximum number of segments in transit
	timedOut     bool      // a retransmission timeout has occurred since the queue was empty
	maxInTransit int       // the largest number of segments in transit since the queue was empty
	// recovering is set when acknowledgements have shown a loss. The recovery ends when all segments
	// before the number recoveryEnd are acknowledged. The window is then set to threshold.
	recovering             bool
	recoveryEnd, threshold int
	timeout                time.Duration // the present retransmission timeout
	minTimeout             time.Duration // the retransmission timeout without losses
	timer                  time.Duration // when the timer fires, or never
	tailProbe              bool          // the timer is for a tail loss probe
	tailProbeSent          bool          // a tail loss probe was sent, and nothing has been acknowledged since

	// The receiver.
	nextSeq       int    // the number of the first missing segment
	receivedAfter uint64 // bit n is set if segment nextSeq+1+n was received
}

func (f *flow) reset(timeout time.Duration) {
	*f = flow{segments: f.segments[:0], window: initialCwnd, timeout: timeout, minTimeout: timeout, timer: never}
}

// enqueue adds a new segment to the sender's queue.
func (f *flow) enqueue() { f.segments = append(f.segments, segment{at: never}) }

// transmitted records that segment i was sent at now.
func (f *flow) transmitted(now time.Duration, i int) {
	f.segments[i].at = now
	if f.segments[i].state != acked {
		f.segments[i].state = inTransit
	}
}

// nextToSend returns the segment to send now: the first lost one, otherwise the first unsent one.
// It returns -1 if there is no such segment or the window is full.
func (f *flow) nextToSend() int {
	inFlight, firstUnsent, firstLost := 0, -1, -1
	for i, g := range f.segments {
		switch {
		case g.state == inTransit:
			inFlight++
		case g.state == lost && firstLost < 0:
			firstLost = i
		case g.state == unsent && firstUnsent < 0:
			firstUnsent = i
		}
	}
	switch {
	case inFlight >= f.window:
		return -1
	case firstLost >= 0:
		return firstLost
	default:
		return firstUnsent
	}
}

// setTimer sets the timer after a segment was sent or acknowledged. If several segments are in transit, and
// there was no tail loss probe or timeout yet, the timer is for a tail loss probe. Otherwise it is for the
// retransmission timeout.
func (f *flow) setTimer(now, roundTrip time.Duration) {
	inFlight := 0
	for _, g := range f.segments {
		if g.state == inTransit {
			inFlight++
		}
	}
	f.maxInTransit = max(f.maxInTransit, inFlight)
	deadline := max(now, f.segments[0].at+f.timeout)
	switch {
	case inFlight > 1 && !f.tailProbeSent && !f.timedOut:
		f.timer, f.tailProbe = min(now+2*roundTrip+tailProbeSlack, deadline), true
	case f.timer == never: // it is not running yet
		f.timer, f.tailProbe = deadline, false
	}
}

// handleTimeout treats all segments in transit as lost, and reduces the window to one segment.
func (f *flow) handleTimeout() {
	f.timedOut = true
	f.window, f.recovering = 1, false
	f.timeout = min(2*f.timeout, 120*time.Second) // 120 s is the maximum of Linux
	for i := range f.segments {
		if f.segments[i].state == inTransit {
			f.segments[i].state = lost
		}
	}
}

// handleAck handles the acknowledgements in p: it updates the queue and the window, detects losses, and
// sets the timer.
func (f *flow) handleAck(now time.Duration, p packet, roundTrip time.Duration) {
	latest := time.Duration(-1) // latest send time among the segments that have arrived
	newlyAcked := false
	for i := range f.segments {
		g := &f.segments[i]
		if g.state == unsent || !p.acknowledges(f.firstSeq+i) {
			continue
		}
		if g.state != acked {
			g.state, newlyAcked = acked, true
			if !f.recovering && f.window < 2*f.maxInTransit {
				f.window++ // slow start: Linux allows up to twice the segments that were in transit
			}
		}
		latest = max(latest, g.at)
	}
	if !newlyAcked {
		return
	}
	n := 0
	for n < len(f.segments) && f.segments[n].state == acked {
		n++
	}
	f.segments = slices.Delete(f.segments, 0, n)
	f.firstSeq += n
	if n > 0 {
		f.timeout, f.tailProbeSent = f.minTimeout, false
		if len(f.segments) == 0 {
			f.timedOut, f.maxInTransit = false, 0
		}
	}
	f.detectLosses(latest - roundTrip/4) // packets may overtake each other by a quarter of a round trip
	f.timer, f.tailProbe = never, false
	if len(f.segments) > 0 {
		f.setTimer(now, roundTrip)
	}
}

// detectLosses treats segments in transit as lost if they were sent earlier than limit (RACK, RFC 8985). If
// it finds a loss, a recovery begins. The recovery lasts until all segments that are in the queue now are
// acknowledged. During the recovery, one segment may be sent for each acknowledgement (PRR, RFC 6937). If
// that segment is lost, and no later one arrives, only the timer detects the loss.
func (f *flow) detectLosses(limit time.Duration) {
	inFlight, lossFound := 0, false
	for i := range f.segments {
		g := &f.segments[i]
		if g.state == inTransit && g.at < limit {
			g.state, lossFound = lost, true
		} else if g.state == inTransit {
			inFlight++
		}
	}
	switch {
	case f.recovering && f.firstSeq >= f.recoveryEnd:
		f.recovering, f.window = false, f.threshold
	case lossFound && !f.recovering && !f.timedOut:
		f.recovering, f.recoveryEnd = true, f.firstSeq+len(f.segments)
		f.threshold = max(f.window*7/10, 2) // CUBIC reduces the window to 70 %
	}
	if f.recovering {
		f.window = inFlight + 1
	}
}

// receive handles the arrival of a segment. It returns how many segments can now be delivered in
// order.
func (f *flow) receive(p packet) (delivered int) {
	switch ahead := p.seq - f.nextSeq; {
	case ahead < 0 || ahead > 64: // received before, or too far ahead for receivedAfter
		return 0
	case ahead > 0:
		f.receivedAfter |= 1 << (ahead - 1)
		return 0
	}
	delivered = 1 + bits.TrailingZeros64(^f.receivedAfter)
	f.receivedAfter >>= delivered
	f.nextSeq += delivered
	return delivered
}
