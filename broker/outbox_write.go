package broker

import (
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

// This file has the part of the outbox that writes the queue to the connection.

// writeNow writes the queued output without waiting. The caller must have set writing.
func (o *outbox) writeNow() { o.writeBy(o.conn.tryWrite) }

// writeLater is like writeNow, but another goroutine writes.
func (o *outbox) writeLater() {
	if !o.park(true) { // the outbox is closed, so nothing is written
		o.writeNow()
	}
}

// writeBy calls write for one queued buffer after the other, until the queue is empty or
// the connection takes no more. After writesPerTurn buffers it parks the outbox for a
// moment, so that other clients get a turn.
func (o *outbox) writeBy(write func([]byte) (int, error)) {
	for writes := 0; ; writes++ {
		b, ok := o.next()
		if !ok {
			return
		}
		if writes < writesPerTurn {
			taken, err := write(b)
			if err != nil {
				o.fail(closing.WriteError)
				continue // next may have to call endFunc
			}
			o.wrote(taken)
			if taken == len(b) {
				continue
			}
		}
		if o.park(writes >= writesPerTurn) {
			o.account.Check()
			return
		}
		writes = 0
	}
}

// park ends the caller's writing, and schedules a call of onWritable. yield is true if the caller
// stops only to give other clients a turn: the call then comes as soon as possible. Otherwise
// it comes when the connection can take output.
//
// If park returns false, the caller must call next again: the connection has already called
// onWritable, the outbox is closed, or next must call endFunc.
func (o *outbox) park(yield bool) bool {
	o.mu.Lock()
	o.chargeLocked()
	if o.closed || o.endFunc != nil {
		o.mu.Unlock()
		return false
	}
	o.startDeadlineLocked()
	called := o.writableCalled
	o.writableCalled = false
	if called && !yield { // the connection can take output again
		o.mu.Unlock()
		return false
	}
	o.parked = true
	o.mu.Unlock()
	o.conn.callWritable(yield)
	return true
}

// onWritable is called by the connection when it can take output.
func (o *outbox) onWritable() { o.resumeWriting(o.conn.tryWrite) }

// resumeWriting is like onWritable, but writes with the function write, which may wait.
func (o *outbox) resumeWriting(write func([]byte) (int, error)) {
	o.mu.Lock()
	if !o.parked {
		o.writableCalled = o.writing // a goroutine that is writing must try again, see park
		o.mu.Unlock()
		return
	}
	o.parked = false
	o.mu.Unlock()
	o.writeBy(write)
}

// isParked reports whether the outbox waits for the connection to call onWritable.
func (o *outbox) isParked() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.parked
}

// startDeadlineLocked starts deadlineTimer if output is queued and the timer is not
// running.
func (o *outbox) startDeadlineLocked() {
	if o.pending == 0 {
		return
	}
	if o.lastProgress.IsZero() {
		o.lastProgress = time.Now()
	}
	if o.deadlineTimer == nil {
		o.deadlineTimer = time.AfterFunc(o.deadline, o.checkDeadline)
	}
}

// maxTimerDelay is the longest normal delay of deadlineTimer.
const maxTimerDelay = 100 * time.Millisecond

// checkDeadline is called by deadlineTimer. It closes the client if the connection has taken
// no output for the duration o.deadline. If the timer fires more than maxTimerDelay late, the
// broker's process did not run, so the connection had no chance to take output. checkDeadline
// then extends the deadline, but only once until the connection takes output.
func (o *outbox) checkDeadline() {
	o.mu.Lock()
	if o.closed || o.pending == 0 && !o.writing {
		o.deadlineTimer = nil
		o.mu.Unlock()
		return
	}
	now := time.Now()
	if o.lastProgress.IsZero() {
		o.lastProgress = now
	}
	left := o.deadline - now.Sub(o.lastProgress)
	switch {
	case o.pending == 0: // a goroutine is about to write more
		left = o.deadline
	case left < -maxTimerDelay && !o.extended.Equal(o.lastProgress): // the process did not run
		o.lastProgress, o.extended, left = now, now, o.deadline
	}
	if left > 0 {
		o.deadlineTimer.Reset(left)
		o.mu.Unlock()
		return
	}
	o.mu.Unlock()
	o.fail(closing.SlowDeadline)
}

// next returns the next output to write. After a call of wake, b may be empty. If there is
// nothing to write, next resets writing and returns false: the caller must stop writing. If
// endWith has set endFunc, next calls it.
func (o *outbox) next() (b []byte, ok bool) {
	o.mu.Lock()
	if f := o.endFunc; f != nil {
		o.endFunc = nil
		o.mu.Unlock()
		f()
		o.mu.Lock()
	}
	if (len(o.queue) > 0 || o.woken) && !o.closed {
		if len(o.queue) > 0 {
			b = o.queue[0][o.sent:]
		}
		o.woken = false
		o.mu.Unlock()
		return b, true
	}
	o.writing, o.writableCalled = false, false
	o.endLocked()
	return nil, false
}

// wrote removes n bytes from the queue, after the connection has taken them.
func (o *outbox) wrote(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || n == 0 {
		return
	}
	o.pending -= n
	o.sent += n
	if o.sent == len(o.queue[0]) {
		o.queuedCap -= cap(o.queue[0])
		mem.Put(o.queue[0])
		o.queue[0] = nil
		o.queue = o.queue[1:]
		o.sent = 0
	}
	if o.pending == 0 {
		// Clear inline: if the queue has outgrown it, inline still refers to old buffers.
		o.inline = [2][]byte{}
		o.queue = o.inline[:0]
	} else {
		o.recordProgressLocked(time.Now())
	}
	if o.charged > 0 {
		o.chargeLocked()
	}
	if o.drained != nil && o.pending < o.lowWater {
		close(o.drained)
		o.drained = nil
	}
}

// recordProgressLocked is called when the connection has taken output and more is queued.
func (o *outbox) recordProgressLocked(now time.Time) {
	if !o.lastProgress.IsZero() {
		o.drainedAt = now
	}
	o.lastProgress = now
}

// drainTime is how long a slow connection may need to send the output in the kernel's buffer. A PING
// is sent only after that output, so its PONG may be late by up to drainTime.
const drainTime = 5 * time.Second

// ackedLately reports whether the client's TCP has acknowledged output within the last drainTime. The
// broker does not see TCP's ACKs, but a full socket takes more output only after one (drainedAt).
// An attended client is then not closed for a late PONG, because its host is alive.
func (o *outbox) ackedLately(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return now.Sub(o.drainedAt) < drainTime
}
