package subscriber

//vigil:pure

import (
	"time"

	"vigil/internal/protocol/jsapi"
)

const (
	// pullTime is how long the messages of one pull request should need to arrive. They delay all
	// other data on the connection for that time. And a durable consumer delivers them again if
	// they need more than ack_wait.
	pullTime = time.Second
	// minPullBytes is max_bytes of the first request, and its minimum. A larger message is
	// requested separately.
	minPullBytes = 64 << 10
	// pullGrowth limits max_bytes to a multiple of the bytes that were measured. Buffers make a
	// short burst look fast.
	pullGrowth = 4
)

// pullWindow adapts max_bytes of the pull requests to the speed of the connection.
type pullWindow struct {
	roundTrip   time.Duration // the fastest API request on this connection, 0 before the first one
	maxBytes    int           // of the last request
	requestedAt time.Time     // when that was sent
	received    int           // bytes delivered since then
}

// addRoundTrip records the time that an API request took.
func (w *pullWindow) addRoundTrip(d time.Duration) {
	if w.roundTrip == 0 || d < w.roundTrip {
		w.roundTrip = d
	}
}

// next returns max_bytes for a request that is sent now. It is at most limit.
func (w *pullWindow) next(limit int, now time.Time) int {
	if w.received > 0 {
		// The first byte needs a round trip at any speed. The minimum avoids a division by zero.
		took := max(now.Sub(w.requestedAt)-w.roundTrip, time.Millisecond)
		// At the measured rate, these bytes arrive in pullTime.
		fits := float64(w.received) * pullTime.Seconds() / took.Seconds()
		// A small sample limits the growth, but does not shrink the window.
		trusted := max(float64(w.maxBytes), pullGrowth*float64(w.received))
		w.maxBytes = int(min(fits, trusted, float64(limit)))
	}
	w.maxBytes = min(max(w.maxBytes, minPullBytes), limit)
	w.requestedAt = now
	w.received = 0
	return w.maxBytes
}

// pullSizer chooses the size of each pull request.
type pullSizer struct {
	wanted      jsapi.Pull // for a consumer without limits; fixed after construction
	allowed     jsapi.Pull // wanted, lowered to the limits of the consumer
	window      pullWindow // starts again with each connection
	isNextLarge bool       // the next message is larger than max_bytes of the last request
	wasLarge    bool       // the last request to this consumer was for one large message
}

// consumerStarted applies the limits of a new consumer.
func (p *pullSizer) consumerStarted(config *jsapi.ConsumerConfig) {
	p.allowed = p.wanted.Within(config)
	p.wasLarge = false
}

// next returns the request to send now, if awaited messages of earlier requests have not arrived.
func (p *pullSizer) next(awaited int, now time.Time) jsapi.Pull {
	pull := p.allowed
	pull.Batch -= awaited
	pull.MaxBytes = p.window.next(pull.MaxBytes, now)
	if p.isNextLarge { // request only this message, without a limit on its size
		pull.Batch = 1
		pull.MaxBytes = 0
	}
	p.wasLarge = p.isNextLarge
	p.isNextLarge = false
	return pull
}

// hasLargeTaken reports whether the last request was for one large message, at least d ago.
func (p *pullSizer) hasLargeTaken(d time.Duration, now time.Time) bool {
	return p.wasLarge && now.Sub(p.window.requestedAt) >= d
}

// expiry returns when the last request ends, if it gets no messages.
func (p *pullSizer) expiry() time.Time { return p.window.requestedAt.Add(p.allowed.Expires) }
