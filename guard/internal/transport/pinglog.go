package transport

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

const (
	// maxPings limits the unanswered PINGs. Each has a goroutine.
	maxPings = 64
	// maxPingSize is the maximum size of a PING or a PONG, including the overhead of TLS or a
	// WebSocket.
	maxPingSize = 48
	// pongsPerRefresh is how often an idle transport reports that the list of servers may have
	// changed. The program's SetServerPool changes that list without any data from the server.
	pongsPerRefresh = 4
)

// ping is an unanswered PING.
type ping struct {
	requested time.Time // fixed

	// Guarded by pingLog.mu.
	sent      time.Time        // equal to requested until it is written
	end       int64            // writer.bytes up to its end; 0 until it is written
	natsCount connection.Tally // the messages before it, as nats.go counts them

	socketCount connection.Tally // the same, as published counts them; guarded by published.mu
}

// isWritten reports whether nats.go's write has returned. The PING may still be held.
func (p *ping) isWritten() bool { return p.end != 0 }

// pingLog has the PINGs and PONGs of a transport.
type pingLog struct {
	flushes  flushLog   // needs no lock
	toPinger chan *ping // unbuffered; fixed after construction

	mu sync.Mutex

	// Guarded by mu.
	unanswered     []*ping   // the oldest first; only the last one can be unwritten
	lastSent       time.Time // when the last PING was written
	confirmedBytes int64     // ping.end of the last answered PING
	lastPong       liveness.PongTimes
	answers        liveness.Answers  // for the comparison of two lines
	newAnswers     []liveness.Answer // for the detector, since its last check

	numPongs        int
	receivedAtPongs [2]int64 // Activity.Received at the last two PONGs, the older first
}

// pingSummary is a copy of the state of a pingLog.
type pingSummary struct {
	unanswered     int
	asked          time.Time // ping.sent of the oldest unanswered PING, or zero
	unwrittenSince time.Time // since when a PING waits for nats.go's lock, or zero
	natsMessages   int64     // the highest ping.natsCount of the unanswered PINGs
	confirmedBytes int64
	lastPong       liveness.PongTimes
	answers        liveness.Answers
}

func (l *pingLog) summary() pingSummary {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := pingSummary{
		unanswered:     len(l.unanswered),
		confirmedBytes: l.confirmedBytes,
		lastPong:       l.lastPong,
		answers:        l.answers,
	}
	if len(l.unanswered) > 0 {
		s.asked = l.unanswered[0].sent
	}
	for _, p := range l.unanswered {
		s.natsMessages = max(s.natsMessages, p.natsCount.Messages)
		if !p.isWritten() {
			s.unwrittenSince = p.requested
		}
	}
	return s
}

// add returns a new PING, or nil if an earlier one is not written yet, or too many are unanswered.
func (l *pingLog) add(now time.Time) *ping {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.unanswered)
	hasUnwritten := n > 0 && !l.unanswered[n-1].isWritten()
	if hasUnwritten || n >= maxPings {
		return nil
	}
	p := &ping{requested: now, sent: now}
	l.unanswered = append(l.unanswered, p)
	return p
}

func (l *pingLog) setNATSCount(p *ping, count connection.Tally) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p.natsCount = count
}

func (l *pingLog) markWritten(p *ping, end int64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !p.isWritten() {
		p.sent = now
		p.end = end
		l.lastSent = now
	}
}

// confirmBytes is called if the server has read this much, although it has answered no PING of the
// guard.
func (l *pingLog) confirmBytes(end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmedBytes = end
}

// abandon is called when nats.go stops waiting for the PONG. A written PING stays: the program's
// Close ends that wait, and must still see that the server is late.
func (l *pingLog) abandon(p *ping) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !p.isWritten() {
		l.unanswered = slices.DeleteFunc(l.unanswered, func(other *ping) bool { return other == p })
	}
}

// markAnsweredLocked removes p and all earlier PINGs. It returns false if a later PONG has done so
// already.
func (l *pingLog) markAnsweredLocked(p *ping, a *liveness.Activity, now time.Time) (isNew bool) {
	i := slices.Index(l.unanswered, p)
	if i < 0 {
		return false
	}
	l.unanswered = slices.Delete(l.unanswered, 0, i+1)
	if heard := a.LastHeard(); heard.Before(p.sent) { // the PONG arrived before markWritten
		p.sent = heard
	}
	l.confirmedBytes = p.end
	l.lastPong = liveness.NewPongTimes(p.sent, now, a.Received.Load())
	l.answers.Add(p.requested, now)
	l.newAnswers = append(l.newAnswers, liveness.Answer{Sent: p.sent, At: now})
	return true
}

// countPong gets the bytes that were received so far, and returns Pong.MayHaveNewServers.
func (l *pingLog) countPong(received int64) (mayHaveNewServers bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Two PONGs count, because nats.go may not have parsed an INFO yet that it has read together
	// with the last one.
	hasOtherData := received-l.receivedAtPongs[0] > 2*maxPingSize
	l.receivedAtPongs = [2]int64{l.receivedAtPongs[1], received}
	l.numPongs++
	isPeriodic := l.numPongs%pongsPerRefresh == 0
	return hasOtherData || isPeriodic
}

// hasSentInSilence reports whether the socket has accepted a PING since data was last read.
func (l *pingLog) hasSentInSilence(a *liveness.Activity) bool {
	heard := a.LastHeard()
	accepted := a.Sent.Load()
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.unanswered, func(p *ping) bool {
		return p.isWritten() && p.end <= accepted && p.sent.After(heard)
	})
}

// takeFacts returns the facts for a check of the detector. PINGs that were written before
// excusedUntil count as answered.
func (l *pingLog) takeFacts(a *liveness.Activity, excusedUntil time.Time) liveness.Pings {
	l.mu.Lock()
	defer l.mu.Unlock()
	open := l.unanswered
	for len(open) > 0 && open[0].isWritten() && open[0].sent.Before(excusedUntil) {
		open = open[1:]
	}
	facts := liveness.Pings{
		Last:       l.lastSent,
		Unanswered: len(open),
		Answers:    l.newAnswers,
		Received:   a.Received.Load() - l.lastPong.Received,
	}
	l.newAnswers = nil
	if len(open) > 0 {
		facts.Oldest = open[0].sent
		facts.OldestEnd = cmp.Or(open[0].end, liveness.NotWritten)
		facts.IsWaiting = !open[len(open)-1].isWritten()
	}
	return facts
}
