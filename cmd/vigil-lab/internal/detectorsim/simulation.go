package detectorsim

//vigil:pure

import (
	"math/rand/v2"
	"time"

	"vigil/heartbeat"
)

// Watcher is a running failure detector that watches one connection. Every heartbeat.Detector is a Watcher.
// The comments of heartbeat.Detector describe the methods.
type Watcher interface {
	Heard(now time.Time)
	Answered(sent, now time.Time)
	Step(now time.Time) heartbeat.Action
	Next() time.Time
}

// simulation simulates one Watcher, its process, and the network to its peer. It jumps from one event to
// the next.
type simulation struct {
	rng        *rand.Rand
	start      time.Time // the Watcher's time when the simulation starts
	newWatcher func(now time.Time) Watcher
	net        network
	// pauses are the pauses of the Watcher's process. In a real process, two goroutines continue
	// after a pause: one reads the bytes that arrived meanwhile, the other calls Step if it is due.
	// The simulation decides at random which one is first.
	pauses episodes

	now     time.Duration // since start
	watcher Watcher
	due     time.Duration // when the Watcher's next Step is due
	unread  []arrival     // bytes that arrived during a pause

	probes, answers int64 // how many were sent and received
}

// reconnect replaces the connection and the Watcher, and sends the first probe on the new connection. If
// the old Watcher has measured the network, the new one gets its measurements.
func (s *simulation) reconnect() {
	s.net.reconnect(s.now)
	if l, ok := s.watcher.(heartbeat.Learner); ok {
		s.watcher = l.Successor(s.start.Add(s.now))
	} else {
		s.watcher = s.newWatcher(s.start.Add(s.now))
	}
	s.due = s.watcher.Next().Sub(s.start)
	s.net.send(s.now)
	s.probes++
}

// run runs the simulation until end. It returns true as soon as the Watcher returns Dead.
func (s *simulation) run(end time.Duration) (dead bool) { return s.runUntil(end, false) }

// runUntilByte is like run, but also stops when a byte from the peer arrives. It then returns false. Bytes
// that arrive during a pause of the Watcher's process do not stop it.
func (s *simulation) runUntilByte(end time.Duration) (dead bool) { return s.runUntil(end, true) }

// runUntil implements run and runUntilByte. stopAtByte is set for runUntilByte.
func (s *simulation) runUntil(end time.Duration, stopAtByte bool) (dead bool) {
	for {
		netDue := s.net.next()
		at := max(min(s.due, netDue), s.now) // the time of the next event
		if at >= end {
			s.now = end
			return false
		}
		if at >= s.pauses.start { // the Watcher's process pauses first
			if s.pause() {
				return true
			}
			continue
		}
		s.now = at
		if netDue <= at {
			if a, ok := s.net.advance(); ok {
				s.deliver(a)
				if stopAtByte {
					return false
				}
			}
		} else if s.step() {
			return true
		}
	}
}

// pause simulates a pause of the Watcher's process. It returns true if the Watcher returns Dead afterwards.
func (s *simulation) pause() (dead bool) {
	end := s.pauses.end
	s.unread = s.unread[:0]
	for s.net.next() < end {
		if a, ok := s.net.advance(); ok {
			s.unread = append(s.unread, a)
		}
	}
	s.now = end
	s.pauses.generateNext()
	// In half of the cases, Step is called before the unread bytes are delivered: see the field pauses.
	if s.due <= end && s.rng.Uint64()&1 == 0 && s.step() {
		return true
	}
	for _, a := range s.unread {
		s.deliver(a)
	}
	return false
}

// deliver passes bytes from the peer to the Watcher.
func (s *simulation) deliver(a arrival) {
	now := s.start.Add(s.now)
	if a.answer {
		s.answers++
		s.watcher.Answered(s.start.Add(a.probeSent), now)
	} else {
		s.watcher.Heard(now)
	}
	s.due = s.watcher.Next().Sub(s.start)
}

// step calls the Watcher's Step, and sends a probe if the Watcher wants one.
func (s *simulation) step() (dead bool) {
	switch s.watcher.Step(s.start.Add(s.now)) {
	case heartbeat.Dead:
		return true
	case heartbeat.Probe:
		s.probes++
		s.net.send(s.now)
	}
	s.due = s.watcher.Next().Sub(s.start)
	return false
}
