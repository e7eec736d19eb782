package broker

import (
	"container/heap"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/heartbeat"
	"vigil/internal/wire"
)

// liveness checks from one goroutine whether the clients are alive. It sends a PING to a client
// from which no data arrives, and closes the connection if the client does not answer.
//
// Received data does not reset a client's timer, because that would cost too much. When
// the timer fires, it is set again from the time of the last received byte.
type liveness struct {
	// Fixed after construction.
	started time.Time

	// wake interrupts the wait of sweep, because a client has to be checked earlier.
	wake chan struct{}
	done chan struct{} // closed by stop

	mu      sync.Mutex
	cfg     heartbeat.Config // for new clients
	workCfg heartbeat.Config // for queue group members that were sent a message
	queue   watchQueue
}

// clientLiveness is the part of a client that shows whether the client is alive.
type clientLiveness struct {
	// lastRead is when data from the client was last read, in nanoseconds since the
	// broker started.
	lastRead atomic.Int64
	// firstOpDone is set when the client's first operation is complete, or when a slow check of its
	// login begins. Until then, the time limit Config.AuthTimeout or Config.HandshakeTimeout
	// applies.
	firstOpDone atomic.Bool
	// firstOpHandled is when the broker had handled the first operation, with its login. It is in
	// nanoseconds since the broker started, plus 1, so that 0 can mean "not yet".
	firstOpHandled atomic.Int64
	// pingScheduled is set by pingSoon, and cleared after data from the client has arrived.
	pingScheduled atomic.Bool
	// suspect is set while the answer to a PING is overdue. Queue groups then prefer other members.
	suspect atomic.Bool
	// attended is set if the client has received a message that needs an ack. A stale connection
	// must then be detected within 2 s, see attendedHeartbeat.
	attended atomic.Bool
	// reportedSilence is for how long the client had received nothing from the broker, in
	// milliseconds. It comes from the client's last PING with an argument, see "Silence reports" in
	// package wire.
	reportedSilence atomic.Int64
	rtt             roundTrip
	watch           watch
}

// watch has the failure detectors of a client, and the times at which sweep has to do something for
// it. It is guarded by liveness.mu.
type watch struct {
	detector heartbeat.Schedule
	due      time.Time // when the client is checked next
	index    int       // in liveness.queue; -1 if the client is not in it
	// firstPing is when the client is sent its first PING, even if data arrives from it. It is zero
	// afterwards. firstPingWait is the time from the client's first operation to that PING.
	firstPing     time.Time
	firstPingWait time.Duration
	// deadline is when the connection is closed if the client's first operation is not complete. It
	// is zero when the operation is complete, or if there is no time limit.
	deadline time.Time
	// extended is set when deadline was moved by stallGrace.
	extended bool
	// workDetector is a faster failure detector for members of queue groups. pingSoon starts it
	// when the client is sent a message, at workSince. It is nil again when data has arrived from
	// the client, or when the client is suspect.
	workDetector *heartbeat.Schedule
	workSince    time.Time
	// expires is when the client's user expires; zero for never.
	expires time.Time
	// wakeTime is when the client gets a worker turn, see wakeAt. It is zero after the TLS
	// handshake, and for clients without TLS.
	wakeTime time.Time
	// If no data arrives from the client for reportAfter, the broker sends it a PING that contains
	// the length of this silence. If the client has sent data in the meantime, this PING shows it
	// that the data does not reach the broker. The PING is repeated every reportAfter; lastReport
	// is when the last one was sent. If reportAfter is 0, no such PINGs are sent.
	reportAfter time.Duration
	lastReport  time.Time
}

// These are the limits for watch.reportAfter. The client chooses it in CONNECT.
const (
	minReportAfter = 100 * time.Millisecond
	maxReportAfter = time.Hour
)

// idleSlack is how much longer than PingInterval the broker waits for data before it sends a PING.
// A client that sends data every PingInterval then needs no PING.
const idleSlack = 10 * time.Millisecond

// maxStall is the longest normal delay of a check. If a check is later, the broker assumes that its
// own process did not run, for example because the machine was suspended.
const maxStall = 100 * time.Millisecond

// stallGrace is the extra time for a client's first operation if its deadline has passed while the
// broker did not run. The operation may have arrived in time, and not be read yet. A client gets
// this time only once, so an overloaded broker still closes connections.
const stallGrace = 500 * time.Millisecond

// firstPingAfter is the time from a client's first operation to the first PING. Up to a fifth of it
// is added at random, as in nats-server.
const firstPingAfter = 2 * time.Second

// If a member of a queue group was sent a message and then sends nothing for workIdle, it gets a
// PING. If it does not answer within workInterval, it is suspect, and other members get the
// messages. For a member that sends nothing but PONGs, this costs a PING every 1.5 s.
const (
	workIdle     = time.Second
	workInterval = 500 * time.Millisecond
)

func newLiveness(cfg Config, started time.Time) *liveness {
	l := &liveness{
		started: started,
		wake:    make(chan struct{}, 1),
		done:    make(chan struct{}),
	}
	l.configure(cfg)
	return l
}

// configure sets the PING times for clients that connect from now on.
func (l *liveness) configure(cfg Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg = cfg.heartbeat()
	l.cfg.Idle += min(l.cfg.Idle/16, idleSlack)
	l.workCfg = heartbeat.Config{
		Idle: min(workIdle, l.cfg.Idle), Interval: min(workInterval, l.cfg.Interval), Probes: 1,
	}
}

// add starts to check a client.
func (l *liveness) add(c *client) {
	now := time.Now()
	l.mu.Lock()
	wait := min(firstPingAfter, l.cfg.Interval)
	wait += rand.N(wait/5 + 1)
	w := watch{detector: heartbeat.NewSchedule(l.cfg, now), firstPing: now.Add(wait), firstPingWait: wait}
	if timeout := c.broker.settings.Load().loginTimeout(); timeout > 0 {
		w.deadline = now.Add(timeout)
	}
	w.due = w.nextDue()
	l.watchLocked(c, w)
	first := l.queue[0] == c
	l.mu.Unlock()
	if first {
		l.wakeSweep()
	}
}

// wakeAt gives a client one worker turn at the given time. A later call replaces that time. wakeAt
// is for clients that may use TLS: until the handshake has ended and add is called, they are sent
// no PINGs.
func (l *liveness) wakeAt(c *client, at time.Time) {
	l.mu.Lock()
	l.watchLocked(c, watch{wakeTime: at, due: at})
	first := l.queue[0] == c
	l.mu.Unlock()
	if first {
		l.wakeSweep()
	}
}

// watchLocked replaces the watch of a client by w. It puts the client into the queue, or moves it
// to its new place there.
func (l *liveness) watchLocked(c *client, w watch) {
	if w.index = c.watch.index; w.index < 0 {
		c.watch = w
		heap.Push(&l.queue, c)
		return
	}
	c.watch = w
	heap.Fix(&l.queue, w.index)
}

// remove stops checking a client.
func (l *liveness) remove(c *client) {
	l.mu.Lock()
	if c.watch.index >= 0 {
		heap.Remove(&l.queue, c.watch.index)
	}
	l.mu.Unlock()
}

// pingSoon schedules an early PING for a member of a queue group that was sent a message. It is
// called once per batch of messages. If the PING is already scheduled, it does nothing.
func (l *liveness) pingSoon(c *client) {
	if c.pingScheduled.Load() || !c.pingScheduled.CompareAndSwap(false, true) {
		return
	}
	l.update(c, func(w *watch) {
		now := time.Now()
		detector := heartbeat.NewSchedule(l.workCfg, now)
		w.workDetector, w.workSince = &detector, now
	})
}

// reportSilenceAfter sets watch.reportAfter for a client.
func (l *liveness) reportSilenceAfter(c *client, d time.Duration) {
	l.update(c, func(w *watch) { w.reportAfter = min(max(d, minReportAfter), maxReportAfter) })
}

// setExpiry makes sweep close the client when its user expires.
func (l *liveness) setExpiry(c *client, id *identity) {
	if id.user == nil {
		return
	}
	l.update(c, func(w *watch) { w.expires, _ = id.user.expiry() })
}

// update calls change, which may set an earlier time for the client's next check. It does nothing
// if the client is not in the queue.
func (l *liveness) update(c *client, change func(*watch)) {
	l.mu.Lock()
	w := &c.watch
	if w.index < 0 || w.index >= len(l.queue) || l.queue[w.index] != c {
		l.mu.Unlock()
		return
	}
	change(w)
	w.due = w.nextDue()
	heap.Fix(&l.queue, w.index)
	first := l.queue[0] == c
	l.mu.Unlock()
	if first {
		l.wakeSweep()
	}
}

// wakeSweep makes sweep look at the queue again. It is called when the first client in the queue
// has changed, because sweep sleeps until the old first one is due.
func (l *liveness) wakeSweep() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// stop ends sweep.
func (l *liveness) stop() { close(l.done) }

// sweep runs in a goroutine and checks the clients when they are due. The broker owns this
// goroutine. It ends when stop is called, and Shutdown waits for it.
func (l *liveness) sweep() {
	timer := time.NewTimer(time.Hour) // adding the first client wakes the loop earlier
	defer timer.Stop()
	for {
		select {
		case <-l.done:
			return
		case <-l.wake:
		case <-timer.C:
		}
		timer.Reset(l.checkDue(time.Now()))
	}
}

// checkDue checks the clients that are due at now. It returns how long to wait until the next one
// is due.
func (l *liveness) checkDue(now time.Time) time.Duration {
	for {
		l.mu.Lock()
		if len(l.queue) == 0 {
			l.mu.Unlock()
			return time.Hour
		}
		c := l.queue[0]
		if wait := c.watch.due.Sub(now); wait > 0 {
			l.mu.Unlock()
			return wait
		}
		if !c.watch.wakeTime.IsZero() { // from wakeAt
			heap.Pop(&l.queue)
			l.mu.Unlock()
			c.wakeUp()
			continue
		}
		lastRead := c.lastRead.Load()
		l.delayFirstPing(c, now)
		r := c.watch.check(now, l.started.Add(time.Duration(lastRead)), c.firstOpDone.Load())
		heap.Fix(&l.queue, 0)
		attended := l.usesAttendedHeartbeat(c)
		l.mu.Unlock()
		// The sweep writes without holding the lock. Writing does not block.
		switch {
		case r.handshakeLate:
			l.remove(c)
			c.closeOverdue()
		case r.expired:
			l.remove(c)
			_, text := c.identity.Load().user.expiry()
			c.closeWithErr(text, closing.UserExpired)
		case r.action == heartbeat.Dead && attended && c.out.ackedLately(now):
			// The client's kernel still acknowledges data, so the PING may only be waiting behind
			// other output. markAttended gives the client a new failure detector.
			l.markAttended(c, now)
		case r.action == heartbeat.Dead:
			l.remove(c)
			c.markSuspect() // usually the client is suspect already, but not if earlier checks were late
			c.closeWithErr(closing.TextStale, closing.StaleConnection)
		case r.action == heartbeat.Probe:
			c.rtt.pingSent()
			c.out.sendFirst(r.appendPing(mem.Get(mem.MinBuffer)))
		}
		if r.answered {
			c.pingScheduled.Store(false)
		}
		if r.suspect {
			c.markSuspect()
			if c.lastRead.Load() != lastRead { // data arrived before suspect was set
				c.clearSuspect()
			}
		}
	}
}

// delayFirstPing delays a first PING that is due, if the client's handshake may be in progress.
// nats.go fails to connect if a PING arrives before the first PONG. The caller must hold l.mu.
func (l *liveness) delayFirstPing(c *client, now time.Time) {
	w := &c.watch
	if w.firstPing.IsZero() || now.Before(w.firstPing) {
		return
	}
	handled := now // if the first operation is not handled yet, it cannot be handled before now
	if at := c.firstOpHandled.Load(); at != 0 {
		handled = l.started.Add(time.Duration(at - 1))
	}
	// Half of the wait is enough. Most clients send CONNECT at once, so their PING is not delayed.
	if now.Sub(handled) < w.firstPingWait/2 {
		w.firstPing = handled.Add(w.firstPingWait)
	}
}

// checkResult is the result of one check of a client.
type checkResult struct {
	action heartbeat.Action
	// suspect is set if the answer to a PING is overdue.
	suspect bool
	// answered is set if data has arrived after the client was sent a queue group message.
	answered bool
	// handshakeLate is set if the client's first operation is overdue.
	handshakeLate bool
	// expired is set if the client's user has expired.
	expired bool
	// silence is the time since data last arrived from the client. If it is not negative, the PING
	// contains it.
	silence time.Duration
}

// appendPing appends the PING to send after the check.
func (r checkResult) appendPing(dst []byte) []byte {
	if r.silence < 0 {
		return append(dst, wire.PingLine...)
	}
	return wire.AppendPing(dst, r.silence)
}

// check runs the failure detectors of a client, and sets the time of its next check. heard is when
// data last arrived from the client. firstOpDone reports whether its first operation is complete.
func (w *watch) check(now, heard time.Time, firstOpDone bool) (r checkResult) {
	w.detector.Heard(heard)
	r.action = w.detector.Step(now)
	r.silence = -1
	stalled := !w.due.IsZero() && now.Sub(w.due) > maxStall
	switch {
	case w.reportAfter <= 0: // the client gets no PINGs with the length of its silence
	case stalled: // the process did not run: data that arrived meanwhile is not read yet
		w.lastReport = now
	default:
		r.silence = now.Sub(heard)
		if !now.Before(w.reportDue()) {
			r.action = max(r.action, heartbeat.Probe) // Dead stays Dead
		}
	}
	r.suspect = w.detector.State() == heartbeat.StateSuspect
	switch {
	case w.firstPing.IsZero() || now.Before(w.firstPing):
	case w.detector.Next().Sub(now) < w.firstPingWait/2:
		// The detector's next PING is enough. With both, a silent client would get more than PingMax.
		w.firstPing = w.detector.Next()
	default:
		r.action = max(r.action, heartbeat.Probe)
	}
	if firstOpDone {
		w.deadline = time.Time{}
	}
	deadlineNear := !w.deadline.IsZero() && w.deadline.Sub(now) < stallGrace // or already passed
	if stalled && deadlineNear && !w.extended {
		w.deadline, w.extended = now.Add(stallGrace), true
	}
	r.handshakeLate = !w.deadline.IsZero() && !now.Before(w.deadline)
	r.expired = !w.expires.IsZero() && !now.Before(w.expires)
	switch {
	case w.workDetector == nil:
	case heard.After(w.workSince):
		w.workDetector, r.answered = nil, true
	default:
		switch w.workDetector.Step(now) {
		case heartbeat.Probe:
			r.action = max(r.action, heartbeat.Probe)
		case heartbeat.Dead:
			w.workDetector, r.suspect = nil, true
		}
	}
	if r.action == heartbeat.Probe {
		w.firstPing, w.lastReport = time.Time{}, now
	}
	w.due = w.nextDue()
	return r
}

// reportDue returns when the next PING with the length of the client's silence is due, see
// reportAfter.
func (w *watch) reportDue() time.Time {
	since := w.detector.LastHeard()
	if w.lastReport.After(since) {
		since = w.lastReport
	}
	return since.Add(w.reportAfter)
}

// nextDue returns the time of the next check.
func (w *watch) nextDue() time.Time {
	next := w.detector.Next()
	if w.reportAfter > 0 {
		if due := w.reportDue(); due.Before(next) {
			next = due
		}
	}
	if w.workDetector != nil && w.workDetector.Next().Before(next) {
		next = w.workDetector.Next()
	}
	for _, due := range [...]time.Time{w.firstPing, w.deadline, w.expires} {
		if !due.IsZero() && due.Before(next) {
			next = due
		}
	}
	return next
}

// closeWithErr sends an -ERR to the client, and ends the reading from it. The connection is closed
// when the queued output is sent.
func (c *client) closeWithErr(text string, reason closing.Reason) {
	c.setReason(reason)
	c.sendNow(wire.AppendErr(mem.Get(mem.MinBuffer), text))
	c.conn.interrupt()
}

// closeOverdue closes the connection of a client whose first operation is overdue. The client gets
// an -ERR only if it had to log in.
func (c *client) closeOverdue() {
	if c.broker.settings.Load().logins == nil {
		c.close(closing.AuthTimeout)
		return
	}
	c.closeWithErr(closing.TextAuthTimeout, closing.AuthTimeout)
}

// markAlive records that data from the client has arrived.
func (c *client) markAlive() {
	c.lastRead.Store(int64(time.Since(c.broker.started)))
	if c.suspect.Load() {
		c.clearSuspect()
	}
}

// markSuspect is called when the answer to a PING is overdue. Queue groups then prefer other
// members.
func (c *client) markSuspect() {
	if !c.suspect.Swap(true) {
		c.broker.suspected.Add(1)
	}
}

// clearSuspect is called when data has arrived from a suspect client.
func (c *client) clearSuspect() {
	c.suspect.Store(false)
	c.broker.recovered.Add(1)    // after Store, see groupRoute.changes
	c.pingScheduled.Store(false) // the next queue group message schedules an early PING again
}

// roundTrip measures the time from a PING to its PONG. If several PINGs are unanswered, it is the
// time from the first one.
type roundTrip struct {
	pingTime atomic.Int64 // nanoseconds of Unix time; 0 if no PING is unanswered
	last     atomic.Int64 // nanoseconds; 0 is unknown
}

func (r *roundTrip) pingSent() { r.pingTime.CompareAndSwap(0, time.Now().UnixNano()) }

func (r *roundTrip) pongReceived() {
	if sent := r.pingTime.Swap(0); sent != 0 {
		r.last.Store(max(time.Now().UnixNano()-sent, 1))
	}
}

// minUnanswered is how long a PING must be unanswered before monitoring shows it.
const minUnanswered = time.Second

// unanswered returns for how long a PING has been unanswered, or 0 if it is less than
// minUnanswered.
func (r *roundTrip) unanswered(now time.Time) time.Duration {
	sent := r.pingTime.Load()
	if sent == 0 || now.UnixNano()-sent < int64(minUnanswered) {
		return 0
	}
	return time.Duration(now.UnixNano() - sent)
}

// watchQueue is a heap of clients, ordered by the time of their next check.
type watchQueue []*client

func (q watchQueue) Len() int           { return len(q) }
func (q watchQueue) Less(i, j int) bool { return q[i].watch.due.Before(q[j].watch.due) }
func (q watchQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].watch.index, q[j].watch.index = i, j
}

// Push implements heap.Interface.
func (q *watchQueue) Push(x any) {
	c := x.(*client)
	c.watch.index = len(*q)
	*q = append(*q, c)
}

// Pop implements heap.Interface.
func (q *watchQueue) Pop() any {
	last := len(*q) - 1
	c := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	c.watch.index = -1
	return c
}
