package subscriber

//vigil:pure

import "time"

const (
	// pullTime is how long the messages of one pull request should need to arrive. They delay all other data on the
	// connection for that time. And a durable consumer delivers them again if they need more than ackWait.
	pullTime = time.Second
	// minPullBytes is max_bytes of the first request, and its minimum. A larger message is requested separately.
	minPullBytes = 64 << 10
	// pullGrowth limits max_bytes to a multiple of the bytes that were measured. Buffers make a short burst look fast.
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
		took := max(now.Sub(w.requestedAt)-w.roundTrip, time.Millisecond)
		fits := float64(w.received) * pullTime.Seconds() / took.Seconds()
		w.maxBytes = int(min(fits, max(float64(w.maxBytes), pullGrowth*float64(w.received)), float64(limit)))
	}
	w.maxBytes = min(max(w.maxBytes, minPullBytes), limit)
	w.requestedAt, w.received = now, 0
	return w.maxBytes
}
