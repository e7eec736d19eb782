package faultproxy

//vigil:pure

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"vigil/internal/wire"
)

const (
	// seriesLength is the number of PINGs that heartbeat.Within sends before it reports a loss.
	seriesLength = 3
	// dialTolerance is how far a dial may be from its expected time, on a busy machine.
	dialTolerance = 500 * time.Millisecond
	// minRetryDelay is less than the time between the attempts of a client that gets no INFO.
	minRetryDelay = 1500 * time.Millisecond
)

// pingSeries has the PINGs that a client has sent since it last received data.
//
// The guard and Vigil's proxy log in like any other client, and can keep a stale connection open. Only their heartbeat
// shows that they have noticed: its PINGs end, and a dial comes in place of the next one. The number of PINGs
// proves nothing, because a client that has noticed nothing can send many.
type pingSeries struct {
	since        time.Time     // when the client last received data
	longestPause time.Duration // before a PING
	count        int
	latest       [seriesLength]time.Time // the newest first
}

// add records n PINGs.
func (s *pingSeries) add(now time.Time, n int) {
	s.count += n
	for range n {
		s.longestPause = max(s.longestPause, now.Sub(cmp.Or(s.latest[0], s.since)))
		copy(s.latest[1:], s.latest[:])
		s.latest[0] = now
	}
}

func (s *pingSeries) isComplete() bool { return s.count >= seriesLength }

func (s *pingSeries) interval() time.Duration {
	return max(s.latest[0].Sub(s.latest[1]), s.latest[1].Sub(s.latest[2]))
}

// hasEnded reports whether the series is complete, and its next PING is long overdue.
func (s *pingSeries) hasEnded(now time.Time) bool {
	return s.isComplete() && now.Sub(s.latest[0]) >= 2*max(s.interval(), dialTolerance)
}

// hasIdleTime reports whether the client waited before its PINGs, unlike a loop that calls Flush. A heartbeat
// waits for three intervals, which is more than half of its time. One other PING can divide that wait.
func (s *pingSeries) hasIdleTime() bool {
	return s.longestPause >= max(s.interval()*7/5, s.latest[0].Sub(s.since)/4)
}

// explains reports whether a dial came in place of the next PING.
func (s *pingSeries) explains(dial time.Time) bool {
	delay := dial.Sub(s.latest[0])
	return s.isComplete() && delay >= 0 && (delay-s.interval()).Abs() <= dialTolerance
}

// ownDial returns the time of the client's dial. ok is false if no dial matches, or if the other clients that may have
// made the same dials leave none for it. dials must be sorted.
func (s *pingSeries) ownDial(dials []time.Time, others []*pingSeries) (at time.Time, ok bool) {
	rivals := make(map[*pingSeries]bool)
	for _, dial := range dials {
		if !s.explains(dial) {
			continue
		}
		at = dial // the latest, so that a detection time is never too short
		for _, other := range others {
			if other.explains(dial) {
				rivals[other] = true
			}
		}
	}
	mayBeRetry := slices.ContainsFunc(dials, func(dial time.Time) bool { return dial.After(s.since) && at.Sub(dial) > minRetryDelay })
	if mayBeRetry && !s.hasIdleTime() { // another client keeps dialing, so the times can match by chance
		return at, false
	}
	shared := 0
	for _, dial := range dials {
		isShared := s.explains(dial)
		for rival := range rivals {
			isShared = isShared || rival.explains(dial)
		}
		if isShared {
			shared++
		}
	}
	return at, shared > len(rivals)
}

// countPings returns the number of PINGs in the data of one read. Such a line in a payload counts, too.
func countPings(data []byte) (n int) {
	for line := range bytes.Lines(data) {
		if string(line) == wire.PingLine || bytes.HasPrefix(line, []byte("PING ")) {
			n++
		}
	}
	return n
}

// countEncryptedPings is like countPings. It recognises a PING by the size of its record in TLS 1.3.
func countEncryptedPings(data []byte) (n int) {
	const header, overhead = 5, 17
	for len(data) >= header && isTLS(data) {
		size := int(binary.BigEndian.Uint16(data[header-2:]))
		if size == len(wire.PingLine)+overhead {
			n++
		}
		data = data[min(header+size, len(data)):]
	}
	return n
}
