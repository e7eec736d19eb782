package liveness

//vigil:pure

import (
	"fmt"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover"
)

// ConnFacts describes a connection at one moment, for a check. The Conn describes its PINGs, its reader and its writer.
// The Watcher adds the data of the Socket.
type ConnFacts struct {
	Pings
	Reading    bool             // the reader waits for data
	Writing    bool             // a write is in progress, and the reader may have to wait for it: see findSignOfLife
	CannotPing bool             // a PING must wait for the rest of a message, from another connection: silence does not count
	HasProxy   bool             // Path.HasProxy: the kernel's data describes only a part of the path
	Unheard    *connection.Loss // the server has reported that it does not receive our data
	Wake       time.Time        // the latest time for the next check, zero for no limit
	Suspended  time.Duration    // how long the machine has been suspended since its start

	Now      time.Time
	LastByte time.Time // when the last byte was read
	Sent     int64     // bytes written to our kernel
	TCP      connection.TCPEvidence
	ServerBuffer
}

// Pings describes the PINGs of a connection.
type Pings struct {
	Last       time.Time // when the latest PING was sent
	Unanswered int       // number of PINGs without a PONG
	Oldest     time.Time // when the oldest unanswered one was sent
	OldestEnd  int64     // ConnFacts.Sent after that PING was written, NotWritten before that
	IsWaiting  bool      // a requested PING is not written yet; it may not be one of Unanswered
	Answers    []Answer  // PINGs answered since the last check
	Received   int64     // bytes that have arrived since the last PONG
}

// Answer has the times of a PING and its PONG.
type Answer struct{ Sent, At time.Time }

// Decision is the result of a check.
type Decision struct {
	Next   time.Time          // when to check again
	Ping   bool               // send a PING
	Loss   *connection.Loss   // why the connection is stale, nil if it is not
	Events []connection.Event // to emit; the caller sets Event.Server

	// OnlyAwaitsData is set if data that arrives before Next makes that check needless. The next one is then due with
	// the detector's next PING.
	OnlyAwaitsData bool

	State    heartbeat.State    // alive, suspect or dead
	Evidence heartbeat.Evidence // the silence, and the unanswered PINGs
	Promise  heartbeat.Promise  // the time within which a dead server is detected
}

// Check decides when a connection is stale: when the server has shown no sign of life within the heartbeat's bound.
// There are two signs: data has arrived, or the server has read our data while no PONG can reach us. Time in which this
// program did not run, did not read or did not write its PING does not count.
type Check struct {
	Bound time.Duration // of the heartbeat as configured

	detector       heartbeat.Detector
	countFrom      time.Time              // a PING counts as unanswered from this time at the earliest
	lastStep       time.Time              // when Step was last called
	suspended      time.Duration          // ConnFacts.Suspended at lastStep
	lastSignOfLife time.Time              // the server's last sign of life
	heldAt         time.Time              // the last step at which the program held the reader
	lastPing       time.Time              // when a PING was last sent or requested
	tcpAtPing      connection.TCPEvidence // ConnFacts.TCP when the first unanswered PING was requested
	promiseBroken  bool                   // Promise.Broken in the last EventPromise
	alarmsUntil    time.Time              // when all false alarms are forgotten
	routes         routeLag
	upload         upload
}

const (
	// NotWritten is Pings.OldestEnd of a PING that is not written yet.
	NotWritten = 1<<63 - 1
	// MaxUnanswered is the number of unanswered PINGs from which a connection counts as broken, although data arrives.
	MaxUnanswered = 4096
	// minUnansweredAge is how old the oldest PING must be before MaxUnanswered applies. Each call of Flush may send a
	// PING, so a working connection can have many unanswered ones for a moment.
	minUnansweredAge = 10 * time.Second
	// maxPingDelay is how long after the heartbeat's bound a late PING is still waited for. Its writer may never run.
	maxPingDelay = 10 * time.Second

	// When a connection is lost, messages sent after the last answered PING may be missing. To keep their number low, a
	// PING is sent every busyInterval once busyBytes have arrived since the last PONG. These additional PINGs stop while
	// maxBusyUnanswered PINGs are unanswered.
	busyBytes         = 16 << 10
	busyInterval      = 100 * time.Millisecond
	maxBusyUnanswered = 32

	// While the program holds the reader, the server's PINGs get no PONG. So we send heldPings times as many PINGs, or a
	// server with a short ping interval would close the connection.
	heldPings = 4

	// If the kernel has received data more than readSlack after the last read, the program has not read that data yet.
	// There must be some slack, since the kernel's clock has ticks of 10 ms.
	readSlack = 50 * time.Millisecond
	// unheardBackoff is how often TCP's retransmission timeout must have doubled before our data counts as lost. Linux
	// starts with 200 ms or more, so that is at least 1.4 s without an acknowledgement.
	unheardBackoff = 3

	// After more than maxAlarms false alarms, the heartbeat slows down. One false alarm is forgotten every alarmMemory.
	maxAlarms   = 2
	alarmMemory = time.Minute
)

// Restart begins with a new detector. wasFalseAlarm is true if data has arrived after the connection was found stale,
// for example because answers take longer than the heartbeat's bound on this network. Each false alarm adds
// alarmMemory to alarmsUntil. After several false alarms the heartbeat slows down, so that they do not repeat without limit.
// The heartbeat is quick again alarmMemory after the last one.
func (c *Check) Restart(d heartbeat.Detector, now time.Time, wasFalseAlarm bool) {
	c.detector, c.countFrom = d, now
	if wasFalseAlarm {
		remembered := min(max(0, c.alarmsUntil.Sub(now)), maxAlarms*alarmMemory)
		c.alarmsUntil = now.Add(remembered + alarmMemory)
		c.countFrom = now.Add(failover.ResendGap(now.Sub(c.lastSignOfLife))) // until then, PINGs may wait for TCP
	}
}

// Step returns the decision at the time f.Now.
func (c *Check) Step(f ConnFacts) Decision {
	d := c.detector
	stateBefore, evidenceBefore := d.State(), d.Evidence(f.Now)
	if slow, ok := d.(interface{ Calm(on bool) }); ok { // such a detector can slow down
		slow.Calm(c.alarmsUntil.Sub(f.Now) > maxAlarms*alarmMemory) // each false alarm has added alarmMemory
	}
	for _, a := range f.Answers {
		d.Answered(a.Sent, a.At)
		c.routes.addAnswer(a)
	}
	c.lastSignOfLife = c.findSignOfLife(&f)
	d.Heard(c.lastSignOfLife)
	wasSuspended := !c.lastStep.IsZero() && f.Suspended-c.suspended > suspendSlack
	if wasSuspended || c.isPingLate(&f) {
		d.Resumed(f.Now)
	}
	if bursts, ok := d.(interface{ Delivered() }); ok && c.isNothingLost(&f) {
		bursts.Delivered()
	}
	action := d.Step(f.Now)
	result := Decision{State: d.State(), Evidence: d.Evidence(f.Now), Promise: d.Promise()}
	if action == heartbeat.Probe && result.Evidence.Probes == 1 {
		c.tcpAtPing = f.TCP
	}

	// In addition to the detector's PINGs, send some at a regular interval, even while data arrives. Their PONGs show
	// that our data reaches the server, and that no message before them was missed.
	interval := max(time.Second, c.Bound)
	if isHeld(&f) {
		c.heldAt = f.Now
	}
	result.Loss = c.findLoss(&f, max(interval, result.Promise.Bound))
	if result.State != heartbeat.StateAlive || result.Loss != nil {
		c.routes.addSilence(f.LastByte)
	}
	regular := f.Unanswered == 0 || !f.Reading // the server must receive PINGs, even while we do not read
	if isHeld(&f) {
		interval /= heldPings
	}
	if f.Received >= busyBytes && f.Unanswered < maxBusyUnanswered {
		interval, regular = busyInterval, true
	}
	if f.Last.After(c.lastPing) {
		c.lastPing = f.Last
	}
	result.Ping = action == heartbeat.Probe || regular && f.Now.Sub(c.lastPing) >= interval
	if result.Ping {
		c.lastPing = f.Now
	}
	result.Next = d.Next()
	if at := c.lastPing.Add(interval); regular && at.Before(result.Next) {
		result.Next = at
	}
	if !f.Wake.IsZero() && f.Wake.Before(result.Next) {
		result.Next = f.Wake
	}
	isIdle := result.Evidence.Probes > 0 && f.Reading && f.Received < busyBytes
	isHealthy := result.State == heartbeat.StateAlive && f.Unanswered == 0 && c.routes.since.IsZero()
	result.OnlyAwaitsData = isIdle && isHealthy && f.Wake.IsZero()

	switch {
	case result.Loss != nil || result.State == stateBefore: // no event: the caller of Run reports the loss
	case result.State == heartbeat.StateSuspect:
		tcp := f.TCP.Since(c.tcpAtPing)
		result.Events = append(result.Events, connection.Event{Kind: connection.EventSuspect, At: f.Now,
			Evidence: result.Evidence, TCP: tcp, Cause: connection.CauseOfSilence(result.Evidence, tcp)})
	default:
		result.Events = append(result.Events, connection.Event{Kind: connection.EventAlive, At: f.Now, Evidence: evidenceBefore})
	}
	if result.Promise.Broken != c.promiseBroken {
		c.promiseBroken = result.Promise.Broken
		result.Events = append(result.Events, connection.Event{Kind: connection.EventPromise, At: f.Now, Promise: result.Promise})
	}
	c.lastStep, c.suspended = f.Now, f.Suspended
	return result
}

// findSignOfLife returns the time of the server's last sign of life.
func (c *Check) findSignOfLife(f *ConnFacts) time.Time {
	last := f.LastByte
	arrived := f.Now.Add(-f.TCP.SinceData) // when the kernel last received data
	notReadYet := f.TCP.Known && arrived.Sub(last) > readSlack
	if notReadYet && arrived.Sub(c.lastSignOfLife) > readSlack {
		last = arrived
	}
	if isStuck := f.TCP.Backoff > 0; f.CannotPing && !isStuck { // TCP backs off without acknowledgements, and at a closed window
		last = f.Now
	}
	if !f.Reading {
		// During a write, the reader may be waiting because the server does not read. That is not a sign of life.
		mayHaveUnread := !f.TCP.Known || f.TCP.Unread > 0
		if mayHaveUnread && !f.Writing {
			last = f.Now // an answer may have arrived that we have not read
		}
		f.TCP.Unread = 0 // the unread data waits for our reader, not for a lost segment
	}

	if c.upload.step(f) && c.lastStep.After(last) {
		last = c.lastStep // the earliest possible time, so that a server that dies now is detected in time
	}
	return last
}

// findLoss returns the reason if the connection is stale, and otherwise nil. bound is how long a PING may be unanswered
// while data arrives.
func (c *Check) findLoss(f *ConnFacts, bound time.Duration) *connection.Loss {
	e, since := c.detector.Evidence(f.Now), f.Oldest
	if since.Before(c.countFrom) { // the connection was stale, and TCP may still be sending our data again
		since = c.countFrom
	}
	waited := f.Now.Sub(since)
	// A closed window raises Backoff, too, and it may still be high when the window opens.
	ourDataIsLost := f.TCP.Unacked > 0 && f.TCP.Retransmits > 0 && f.TCP.Backoff >= unheardBackoff
	arrived := f.Now.Add(-f.TCP.SinceData) // when data from the server last arrived
	// The last data of a server that has died can come just after its last acknowledgement. So it must also be recent.
	serverStillSends := arrived.After(since) && arrived.After(c.upload.ackedAt) && f.TCP.SinceData < bound*3/4
	switch state := c.detector.State(); {
	case state == heartbeat.StateDead:
		return c.silentLoss(f, e)
	case f.Unheard != nil:
		f.Unheard.Evidence, f.Unheard.TCP = e, f.TCP
		return f.Unheard
	case f.Unanswered == 0 || state != heartbeat.StateAlive: // all PINGs are answered, or the detector decides later
	case waited >= bound && ourDataIsLost && serverStillSends:
		return &connection.Loss{Cause: connection.CauseUnheard, At: f.Now, Evidence: e, TCP: f.TCP}
	case waited >= bound && ourDataIsLost:
		// The detector is late, because it does not count time in which this program did not run.
		return c.silentLoss(f, e)
	case waited >= minUnansweredAge && f.Unanswered >= MaxUnanswered && f.Reading && f.Now.Sub(c.heldAt) >= minUnansweredAge:
		return &connection.Loss{Cause: connection.CauseProtocol, At: f.Now, Err: fmt.Errorf("data arrives, but %d PINGs are unanswered", f.Unanswered)}
	}
	return nil
}

// silentLoss returns the loss of a connection on which nothing arrives.
func (c *Check) silentLoss(f *ConnFacts, e heartbeat.Evidence) *connection.Loss {
	e.LastHeard, e.Silence = f.LastByte, f.Now.Sub(f.LastByte)
	tcp := f.TCP.Since(c.tcpAtPing)
	return &connection.Loss{Cause: connection.CauseOfSilence(e, tcp), At: f.Now, Evidence: e, TCP: tcp}
}

// isHeld reports whether the program delays the reader.
func isHeld(f *ConnFacts) bool { return !f.Reading && f.Now.Sub(f.LastByte) > readSlack }

// isKernelIdle reports whether all data that was written is acknowledged.
func isKernelIdle(f *ConnFacts) bool { return f.TCP.Known && f.TCP.Unacked == 0 && f.TCP.Unsent == 0 }

// isNothingLost reports whether this silence has no sign of a lost packet. More PINGs would then only load a slow server.
func (c *Check) isNothingLost(f *ConnFacts) bool {
	mayHaveGap := f.TCP.Unread > 0
	// A lost PONG takes the PING's acknowledgement with it. TCP repeats the PING, and gets only the acknowledgement.
	hasResent := f.TCP.Resent != c.tcpAtPing.Resent
	return isKernelIdle(f) && !mayHaveGap && !hasResent && !f.HasProxy
}

// isPingLate reports whether the detector waits for the answer to a PING that this program has not written, although the
// kernel has nothing else to send. In a program that keeps all CPUs busy, the writer can wait for seconds while timers fire.
func (c *Check) isPingLate(f *ConnFacts) bool {
	e := c.detector.Evidence(f.Now)
	if !f.IsWaiting || e.Probes == 0 || e.Silence > c.Bound+maxPingDelay {
		return false
	}
	isNoneWritten := f.Unanswered == 0 || f.OldestEnd == NotWritten
	// A written PING that is older than the detector's may have a PONG that this program has not handled yet.
	hasSentNothing := f.TCP.Acked == c.tcpAtPing.Acked
	return isKernelIdle(f) && (isNoneWritten || hasSentNothing)
}

// RoutesLagSince returns the time from which messages may still wait in the server's routes, because of a recent silence.
// Without one, it returns the zero time.
func (c *Check) RoutesLagSince() time.Time { return c.routes.since }

// upload follows the data that was sent before an unanswered PING. The server cannot answer until it has read that data.
type upload struct {
	// The values at the last step.
	acked, ackedPlusWindow int64
	delivered              int
	pingWasUnacked         bool

	ackedAt      time.Time // when acked last changed
	serverUnread int64     // bytes acknowledged since the server last read, except while a segment was missing
}

// maxServerUnread is the most that upload.serverUnread can be for a server that reads. Its kernel may acknowledge a few segments before
// the program has read them, and it rounds the window.
const maxServerUnread = 8 << 10

// ServerBuffer is what the acknowledgements show about the server's receive buffer.
type ServerBuffer struct {
	Window int64 // how many more bytes it accepts, 0 if unknown
	HasGap bool  // it has segments that wait for a missing one
}

// step reports whether the upload has made progress since the last step.
func (u *upload) step(f *ConnFacts) (hasProgress bool) {
	acked := f.Sent
	ackedPlusWindow := f.Sent
	if f.TCP.Known {
		acked = f.TCP.Acked
		ackedPlusWindow = f.TCP.Acked + f.Window
	}
	// The server's kernel also acknowledges data if the server's process is stopped. But then the receive window shrinks
	// by the same amount, and the sum of acknowledged bytes and window does not grow. So the sum must have grown, by at
	// least half of the newly acknowledged bytes.
	growth := ackedPlusWindow - u.ackedPlusWindow
	hasRead := growth > 0 && 2*growth >= acked-u.acked
	if acked != u.acked {
		u.ackedAt = f.Now
	}
	switch {
	case hasRead:
		u.serverUnread = 0
	case !f.HasGap: // the segments after a gap fill the buffer, so the window does not show whether the server reads
		u.serverUnread += acked - u.acked
	}
	// While a segment is missing, the server has nothing to read, and its kernel acknowledges only the later ones. That
	// counts if the server was reading before. So a stopped server is detected only after that repair.
	isRepairing := f.HasGap && u.serverUnread <= maxServerUnread && f.TCP.Delivered > u.delivered

	isUnacked := f.Unanswered > 0 && acked < f.OldestEnd
	pingStillWaits := isUnacked && u.pingWasUnacked
	// nats.go's reader can wait seconds for the lock that an upload holds. The PONG may have arrived meanwhile.
	pongMayWait := f.Writing && !f.Reading

	u.acked = acked
	u.ackedPlusWindow = ackedPlusWindow
	u.delivered = f.TCP.Delivered
	u.pingWasUnacked = isUnacked
	return (pingStillWaits || pongMayWait) && (hasRead || isRepairing)
}

// routeLag follows the silences of a server. A server that was cut off from us may have been cut off from its cluster, too.
// It then answers PINGs while older messages still wait in its routes: TCP may send them again only after as much time as
// the silence has lasted. A silence that begins in that time continues the earlier one, since TCP's waits continue to grow.
type routeLag struct {
	since    time.Time // messages from this time on may still wait in a route; zero if there was no recent silence
	until    time.Time // when the routes have caught up; zero until the first PONG after the silence
	answered time.Time // when the last answered PING was sent
}

// addSilence is called while the server is suspect or stale. heard is when data last arrived.
func (r *routeLag) addSilence(heard time.Time) {
	r.until = time.Time{}
	switch {
	case !r.since.IsZero():
	case r.answered.IsZero():
		r.since = heard
	default:
		r.since = r.answered
	}
}

func (r *routeLag) addAnswer(a Answer) {
	r.answered = a.Sent
	switch {
	case r.since.IsZero():
	case r.until.IsZero():
		r.until = a.At.Add(min(a.At.Sub(r.since), silentMemory) + routeRecovery)
	case a.Sent.After(r.until):
		r.since = time.Time{}
	case a.Sent.Sub(r.since) > silentMemory: // so frequent silences do not widen a window without limit
		r.since = a.Sent.Add(-silentMemory)
	}
}
