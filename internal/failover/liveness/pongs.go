package liveness

import (
	"sync"
	"sync/atomic"
	"time"

	"vigil/connection"
)

// maxAnswers limits the answers that wait for the Watcher.
const maxAnswers = 64

// pongLog records the PONGs of a connection. No other lock is taken while mu is held.
type pongLog struct {
	wakes atomic.Bool // the next PONG wakes the Watcher

	mu sync.Mutex

	// Guarded by mu.
	last        PongTimes
	answers     Answers
	path        Path
	news, reuse []Answer // for the Watcher; reuse is the slice of its last check
}

// RecordPong records the PONG for a PING that was requested, and then sent, at these times.
func (s *Socket) RecordPong(requested, sent, at time.Time) {
	l := &s.pongs
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = NewPongTimes(sent, at, s.Received.Load())
	l.answers.Add(requested, at)
	l.path.AddPong(sent, at)
	if len(l.news) < maxAnswers {
		l.news = append(l.news, Answer{Sent: sent, At: at})
	}
	if l.wakes.Load() {
		s.WakeWatcher()
	}
}

// UpdatePath adds evidence of a proxy that comes from a handshake or an INFO.
func (s *Socket) UpdatePath(add func(*Path)) {
	s.pongs.mu.Lock()
	defer s.pongs.mu.Unlock()
	add(&s.pongs.path)
}

// Path returns the evidence of a proxy so far.
func (s *Socket) Path() Path {
	s.pongs.mu.Lock()
	defer s.pongs.mu.Unlock()
	return s.pongs.path
}

// LastPong returns the times of the latest PONG.
func (s *Socket) LastPong() PongTimes {
	s.pongs.mu.Lock()
	defer s.pongs.mu.Unlock()
	return s.pongs.last
}

// isAnswered reports whether a PING that was sent at this time or later has got its PONG.
func (s *Socket) isAnswered(sent time.Time) bool { return !s.LastPong().PingSent.Before(sent) }

// Answers returns the PONGs, for the comparison of two lines.
func (s *Socket) Answers() Answers {
	s.pongs.mu.Lock()
	defer s.pongs.mu.Unlock()
	return s.pongs.answers
}

// DeafFrom returns the time from which messages may have been missed.
func (s *Socket) DeafFrom() time.Time {
	return s.LastPong().DeafFrom(s.suspended() - s.suspendedBefore)
}

// DescribeLoss is Outage.Describe for an outage that began with the loss of s.
func (s *Socket) DescribeLoss(o Outage, e *connection.Event) {
	o.RoutesLagSince, o.AddressErr = s.routesLag(), s.Dials.AddressErr()
	o.Describe(e)
}

// addFacts sets the fields of f that the Conn of a Watcher leaves out. f.Answers is valid until the next call.
func (s *Socket) addFacts(f *ConnFacts) {
	f.LastByte, f.Sent, f.Suspended = s.LastHeard(), s.Sent.Load(), s.suspended()
	f.TCP, f.ServerBuffer = s.tcpInfo()
	l := &s.pongs
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reuse, l.news = l.news, l.reuse[:0]
	f.Answers, f.Received, f.HasProxy = l.reuse, s.Received.Load()-l.last.Received, l.path.HasProxy()
}
