package udp

import (
	"context"
	"fmt"
	"net"
	"time"

	"vigil/heartbeat"
)

// Prober watches a peer that runs a [Responder]. Its zero value has the defaults. One Prober may
// watch several peers at once.
type Prober struct {
	// Method sets how soon a dead peer is detected, for example heartbeat.Within(5 * time.Second).
	// Nil means 2 s. A heartbeat.Objective needs its field Datagrams set.
	Method heartbeat.Method

	// Changed, if set, is called when the peer becomes suspect or alive again, and when the
	// detection time changes. It must return quickly, because Watch waits for it.
	Changed func(Status)
}

// Status is the state of a peer at one moment.
type Status struct {
	At       time.Time          // when the peer had this state
	State    heartbeat.State    // alive or suspect
	Evidence heartbeat.Evidence // how long the peer has been silent
	Promise  heartbeat.Promise  // how soon a dead peer is detected
}

// DeadError is the error for a peer that no longer answers. It is a net.Error.
type DeadError struct {
	Peer     net.Addr
	Evidence heartbeat.Evidence // how long the peer was silent, and how many probes are unanswered
}

// Error returns the peer, the length of the silence and the number of unanswered probes.
func (e *DeadError) Error() string {
	return fmt.Sprintf("udp: %v is dead: silent for %.1f s, %d probes unanswered", e.Peer, e.Evidence.Silence.Seconds(), e.Evidence.Probes)
}

// Timeout returns true. It is part of net.Error.
func (e *DeadError) Timeout() bool { return true }

// Temporary returns false. It is part of net.Error.
func (e *DeadError) Temporary() bool { return false }

// Validate returns nil, or the error of Method.Validate.
func (p Prober) Validate() error { return p.method().Validate() }

func (p Prober) method() heartbeat.Method {
	if p.Method == nil {
		return heartbeat.Default()
	}
	return p.Method
}

// Watch sends probes on conn, a UDP socket that is connected to the peer. It returns a *DeadError
// when the peer is dead. Before that, it returns the cause of ctx when ctx is done, or another
// error when the socket fails. It does not close conn.
func (p Prober) Watch(ctx context.Context, conn net.Conn) error {
	if err := p.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	w := &watch{conn: conn, changed: p.Changed, detector: p.method().Detector(time.Now()), answers: make(chan answer, maxUnanswered)}
	w.reported.Promise = w.detector.Promise()
	restore := interruptReads(ctx, conn)
	ended := make(chan struct{})
	// This goroutine reads answers until ctx is done or the socket fails. Watch waits for its end.
	go func() {
		defer close(ended)
		cancel(w.read(ctx))
	}()
	err := w.run(ctx)
	cancel(nil)
	<-ended
	restore()
	return err
}

// maxUnanswered is how many probes a watch remembers: answers to older ones are ignored. It is also
// how many answers can be queued for run.
const maxUnanswered = 128

// watch is the state of one call of Watch.
type watch struct {
	conn    net.Conn
	changed func(Status)

	// Sent by read, received by run.
	answers chan answer

	// Used by run only.
	detector   heartbeat.Detector
	unanswered [maxUnanswered]sentProbe // a ring: a new probe replaces the oldest one
	probesSent int
	reported   Status // the latest Status, as passed to changed
}

type sentProbe struct {
	id   nonce
	sent time.Time // zero if the probe was answered, or in an unused element
}

// answer is an answer that was read, or an ICMP error. For an ICMP error, id is not used, and the
// detector gets a Hint: the peer may be dead.
type answer struct {
	id     nonce
	at     time.Time
	isICMP bool
}

// read sends answers to run until the socket fails or ctx is done.
func (w *watch) read(ctx context.Context) error {
	buf := make([]byte, packetSize+1) // one byte more, to detect datagrams that are too long
	for {
		n, err := w.conn.Read(buf)
		now := time.Now()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		a := answer{at: now}
		var ok bool
		switch {
		case err == nil:
			if a.id, ok = parseAnswer(buf[:n]); !ok {
				continue
			}
		case isTemporary(err):
			a.isICMP = true
		default:
			return fmt.Errorf("udp: read an answer of %v: %w", w.conn.RemoteAddr(), err)
		}
		select {
		case w.answers <- a:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// run calls the detector and sends its probes.
func (w *watch) run(ctx context.Context) error {
	timer := time.NewTimer(time.Until(w.detector.Next()))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case a := <-w.answers:
			w.handleAnswer(a)
		case <-timer.C:
		}
		for drained := false; !drained; { // first handle all answers that have arrived already
			select {
			case a := <-w.answers:
				w.handleAnswer(a)
			default:
				drained = true
			}
		}
		now := time.Now()
		switch w.detector.Step(now) {
		case heartbeat.Probe:
			w.sendProbe(now)
		case heartbeat.Dead:
			return &DeadError{Peer: w.conn.RemoteAddr(), Evidence: w.detector.Evidence(now)}
		}
		w.report(now)
		timer.Reset(time.Until(w.detector.Next()))
	}
}

// sendProbe sends a probe, and ignores errors: a probe that was not sent counts as lost, like one
// that the network drops.
func (w *watch) sendProbe(now time.Time) {
	probe := sentProbe{newNonce(), now}
	w.unanswered[w.probesSent%maxUnanswered] = probe
	w.probesSent++
	_ = w.conn.SetWriteDeadline(now.Add(writeTimeout))
	_, _ = w.conn.Write(appendProbe(make([]byte, 0, packetSize), probe.id))
}

// writeTimeout is how long a write may block if the socket's buffer is full.
const writeTimeout = 5 * time.Millisecond

// handleAnswer passes an answer to the detector if it has the number of an unanswered probe.
func (w *watch) handleAnswer(a answer) {
	if a.isICMP {
		w.detector.Hint(a.at)
		return
	}
	for i := range w.unanswered {
		if probe := &w.unanswered[i]; probe.id == a.id && !probe.sent.IsZero() {
			w.detector.Answered(probe.sent, a.at)
			probe.sent = time.Time{}
			return
		}
	}
}

// report calls changed if the Status has changed.
func (w *watch) report(now time.Time) {
	s := Status{At: now, State: w.detector.State(), Promise: w.detector.Promise()}
	samePromise := s.Promise.Bound == w.reported.Promise.Bound && s.Promise.Broken == w.reported.Promise.Broken
	unchanged := s.State == w.reported.State && samePromise
	if w.changed == nil || unchanged {
		return
	}
	s.Evidence = w.detector.Evidence(now)
	w.reported = s
	w.changed(s)
}
