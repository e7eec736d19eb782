package broker

import (
	"slices"
	"sync"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

// outputConn is the connection to which a Queue writes.
type outputConn interface {
	// tryWrite writes as much of p as possible without waiting. If n < len(p) and err is
	// nil, the connection cannot take the rest yet.
	tryWrite(p []byte) (n int, err error)
	// callWritable schedules a call of Queue.OnWritable. If yield is true, the outbox only gives
	// other clients a turn, and the call comes as soon as possible. Otherwise it comes when
	// the connection can take output.
	callWritable(yield bool)
}

// outbox is a client's write queue.
//
// A goroutine with output for the client calls send. If the queue is empty, send writes
// to the connection itself, without waiting. If the connection does not take everything at
// once, the rest is queued. The connection calls onWritable when it can take more. So a
// publisher needs one system call to send a batch of messages to a client that keeps up,
// and a slow client does not block the publisher.
//
// The mutex is never held during a system call.
type outbox struct {
	// Fixed after construction.
	conn      outputConn
	limit     int                         // maximum number of queued bytes; above it, the client is closed
	highWater int                         // with more queued bytes, publishers are delayed
	deadline  time.Duration               // the client is closed if nothing could be written for this long
	onClose   func(reason closing.Reason) // called when the outbox will write nothing more
	account   *mem.Account                // counts queued output against the memory budget
	overload  *overload                   // nil unless the client is a participant

	mu sync.Mutex
	// queue holds pooled buffers with unwritten output, oldest first. sent is how many bytes
	// of queue[0] are already written.
	queue [][]byte
	sent  int
	// inline is the backing array of queue while it has up to two buffers. So the queue of a
	// client that keeps up needs no allocation.
	inline [2][]byte
	// pending is the number of unwritten bytes.
	pending int
	// queuedCap is the capacity of the queued buffers in bytes, and charged is how much of
	// it is counted in account. Output that is written without waiting is never counted.
	queuedCap, charged int
	// writing is set while a goroutine writes, and while the outbox is parked. Only the
	// goroutine that has set it may write.
	writing bool
	// parked is set while the outbox waits for the connection to call onWritable.
	// writableCalled is set if that call came during another write.
	parked, writableCalled bool
	// woken is set by wake: the next write happens even if nothing is queued.
	woken bool
	// deadlineTimer calls checkDeadline while output is queued. It is nil if it is not
	// running.
	deadlineTimer *time.Timer
	// closed is set when all further output is discarded.
	closed bool
	// ending is set by finish: the outbox accepts no more output, and closes the client when
	// the queued output is written.
	ending bool
	// lastProgress is when the connection last took output. It is valid if pending is not
	// 0.
	lastProgress time.Time
	// extended is when the deadline was last extended because the broker's process had
	// not run.
	extended time.Time
	// drainedAt is when the connection last took output that had waited. That shows that the
	// client's kernel has acknowledged earlier output: otherwise the connection would still
	// have no space.
	drainedAt time.Time
	// drained is closed when pending falls below lowWater. It is nil if no publisher
	// waits for that.
	drained  chan struct{}
	lowWater int
	// endFunc is set by endWith. The goroutine that writes calls it instead of the next
	// write.
	endFunc func()
	// flushed is made by finish, and closed when the queued output is written or
	// discarded.
	flushed chan struct{}

	// tickets counts the publishers that have collected output for this client and not
	// sent it yet, see sendTicket. Tickets since the last call of settle are counted in
	// tickets[current], earlier ones in the other element.
	tickets [2]int
	current sendTicket
	// settled is closed when all earlier tickets are used. It is nil if settle does not
	// wait.
	settled chan struct{}
}

// Options are the settings of a Queue.
type Options struct {
	MaxPending    int           // the client is closed if more bytes are queued
	WriteDeadline time.Duration // the client is closed if nothing could be written for this long
	Account       *mem.Account  // counts the queued output; may be nil
	// OnClose is called when the queue will write nothing more. The reason is closing.Finished if all output was
	// sent. OnClose must not wait, because the caller may be a publisher.
	OnClose func(reason closing.Reason)
}

// Init prepares an unused queue.
func (o *outbox) Init(conn outputConn, options Options) {
	o.conn, o.account, o.onClose = conn, options.Account, options.OnClose
	o.limit, o.highWater, o.deadline = options.MaxPending, min(congestedBytes, options.MaxPending/2), options.WriteDeadline
}

// writesPerTurn is how many queued buffers are written before other clients get a turn.
const writesPerTurn = 8

// send writes buffers of up to maxDirectWrite bytes without queueing them. That makes requests faster. The limit
// is small because firstBytes does not count these buffers.
const maxDirectWrite = mem.MinBuffer

// send writes or queues b, a pooled buffer that now belongs to the outbox. congested is
// true if a lot of output is queued and the connection still takes some: the sender
// should wait.
func (o *outbox) send(b []byte) (congested bool) {
	o.mu.Lock()
	return o.sendLocked(b)
}

// sendLocked is like send, but the caller must hold mu. sendLocked unlocks it.
func (o *outbox) sendLocked(b []byte) (congested bool) {
	if !o.prepareLocked(b) {
		return false
	}
	if o.writing || len(b) > min(maxDirectWrite, o.limit) {
		o.push(b)
		return o.queuedLocked(o.writeNow)
	}
	o.writing = true // nothing is queued
	o.mu.Unlock()
	n, err := o.conn.tryWrite(b)
	switch {
	case err != nil:
		o.fail(closing.WriteError)
	case n < len(b):
		o.queueFirst(b, n, n > 0)
	default:
		mem.Put(b)
	}
	o.writeNow() // other goroutines may have queued output
	return false
}

// sendLater is like send, but the caller never writes to the connection. So it may hold a lock.
func (o *outbox) sendLater(b []byte) {
	o.mu.Lock()
	if o.prepareLocked(b) {
		o.push(b)
		o.queuedLocked(o.writeLater)
	}
}

// sendFirst is like send, but b overtakes queued messages. It is for output such as a PING. b
// is queued after the first buffer, which may be partly written. Every buffer ends with a
// complete operation, so b does not split one.
func (o *outbox) sendFirst(b []byte) {
	o.mu.Lock()
	if !o.prepareLocked(b) {
		return
	}
	o.pending += len(b)
	o.queuedCap += cap(b)
	o.queue = slices.Insert(o.queue, min(1, len(o.queue)), b)
	o.queuedLocked(o.writeNow)
}

// firstBytes returns the number of unwritten bytes that sendFirst does not overtake.
func (o *outbox) firstBytes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) == 0 {
		return 0
	}
	return len(o.queue[0]) - o.sent
}

// prepareLocked must be called before b is queued. If the outbox accepts no more output,
// prepareLocked frees b, unlocks mu and returns false.
func (o *outbox) prepareLocked(b []byte) bool {
	if o.closed || o.ending || len(b) == 0 {
		o.mu.Unlock()
		mem.Put(b)
		return false
	}
	if o.queue == nil {
		o.queue = o.inline[:0]
	}
	if o.pending == 0 {
		o.lastProgress = time.Time{}
	}
	return true
}

// queuedLocked is called after output was queued. It calls write, unless another goroutine
// is writing, and unlocks mu.
func (o *outbox) queuedLocked(write func()) (congested bool) {
	if o.pending > o.limit {
		o.discardLocked()
		o.mu.Unlock()
		o.onClose(closing.SlowPending)
		return false
	}
	if o.writing {
		congested = o.pending > o.highWaterLocked() && !o.stuckLocked()
		o.chargeLocked()
		o.mu.Unlock()
		o.account.Check()
		return congested
	}
	o.writing = true
	o.mu.Unlock()
	write()
	return false
}

// wake makes the outbox call the connection's tryWrite, even if nothing is queued. A
// WebSocket connection calls it to answer a ping frame.
func (o *outbox) wake() {
	o.mu.Lock()
	if o.closed || o.ending {
		o.mu.Unlock()
		return
	}
	o.woken = true
	writing := o.writing
	o.writing = true
	o.mu.Unlock()
	if !writing {
		o.writeNow()
	}
}

// endWith calls f between two writes. f may write to the connection, and must close it. If
// another goroutine is writing, that goroutine calls f. If the outbox is parked, the
// connection takes no output: then endWith returns false, and f is not called.
func (o *outbox) endWith(f func()) bool {
	o.mu.Lock()
	if o.parked {
		o.mu.Unlock()
		return false
	}
	writing := o.writing
	o.endFunc, o.writing = f, true
	o.mu.Unlock()
	if !writing {
		o.writeNow()
	}
	return true
}

// push queues b. It copies b if the last queued buffer has enough space.
func (o *outbox) push(b []byte) {
	o.pending += len(b)
	if last := len(o.queue) - 1; last >= 0 {
		// Another goroutine may be writing this buffer. That is safe, because append does not
		// change the bytes that are already in it.
		if tail := o.queue[last]; cap(tail)-len(tail) >= len(b) {
			o.queue[last] = append(tail, b...)
			mem.Put(b)
			return
		}
	}
	o.queue = append(o.queue, b)
	o.queuedCap += cap(b)
}

// queueFirst queues b before everything else. The caller has tried to write output that was not queued, and
// b[sent:] is the part that the connection did not take. progress is true if the connection took a part.
func (o *outbox) queueFirst(b []byte, sent int, progress bool) {
	o.mu.Lock()
	if o.closed {
		o.mu.Unlock()
		mem.Put(b)
		return
	}
	if o.queue == nil {
		o.queue = o.inline[:0]
	}
	o.lastProgress = time.Time{}
	if progress {
		o.lastProgress = time.Now()
	}
	o.pending += len(b) - sent
	o.queuedCap += cap(b)
	o.queue, o.sent = slices.Insert(o.queue, 0, b), sent
	exceeded := o.pending > o.limit
	if exceeded {
		o.discardLocked()
	}
	o.mu.Unlock()
	if exceeded {
		o.onClose(closing.SlowPending)
	}
}

// chargeLocked updates the client's part of the memory budget.
func (o *outbox) chargeLocked() {
	if o.queuedCap != o.charged {
		o.account.Charge(o.queuedCap - o.charged)
		o.charged = o.queuedCap
	}
}

// endLocked closes the outbox if finish was called and everything is written. It unlocks
// mu.
func (o *outbox) endLocked() {
	if !o.ending || o.closed || o.writing {
		o.mu.Unlock()
		return
	}
	o.discardLocked()
	o.mu.Unlock()
	o.onClose(closing.Finished)
}

// empty reports whether everything is written.
func (o *outbox) empty() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.pending == 0 && !o.writing
}

// finish makes the outbox accept no more output. The returned channel is closed when the
// queued output is written or discarded.
func (o *outbox) finish() <-chan struct{} {
	o.mu.Lock()
	if o.closed {
		o.mu.Unlock()
		return closedChannel
	}
	if o.flushed == nil {
		o.flushed = make(chan struct{})
	}
	flushed := o.flushed
	o.ending = true
	o.endLocked()
	return flushed
}

// discard closes the outbox and drops the queued output.
func (o *outbox) discard() {
	o.mu.Lock()
	o.discardLocked()
	o.mu.Unlock()
}

// discardLocked is like discard, but the caller must hold mu. It does not return the first
// buffer to the pool if a goroutine may be writing it.
func (o *outbox) discardLocked() {
	o.closed = true
	for i, b := range o.queue {
		if i > 0 || !o.writing || o.parked {
			mem.Put(b)
		}
	}
	o.inline = [2][]byte{}
	o.queue, o.sent, o.pending, o.queuedCap = nil, 0, 0, 0
	o.chargeLocked()
	if o.deadlineTimer != nil {
		o.deadlineTimer.Stop()
		o.deadlineTimer = nil
	}
	if o.drained != nil {
		close(o.drained)
		o.drained = nil
	}
	if o.flushed != nil {
		close(o.flushed)
		o.flushed = nil
	}
}

func (o *outbox) fail(reason closing.Reason) {
	o.discard()
	o.onClose(reason)
}

// pendingBytes returns the number of queued bytes.
func (o *outbox) pendingBytes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.pending
}
