package client

import (
	"context"

	"vigil/internal/client/liveness"
)

// directWrite lets a caller write its own message while the writer is idle. That saves two switches between goroutines
// for a caller that waits for each message. core.mu guards it.
//
// The caller must be able to return when its context ends, or the connection becomes stale. So it writes only if the
// socket accepts the message at once.
type directWrite struct {
	space            *liveness.SendSpace
	isWriting        bool // the writer must not write; stays set after a failed write
	hasDelayedWriter bool // the writer was woken meanwhile, and must be woken again
}

// OfferWritten is like Offer followed by AwaitWritten, and faster. If it cannot queue the message now, it returns false at
// once.
func (tx *sender) OfferWritten(ctx context.Context, subject string, payload []byte) (isQueued bool) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	number, _, _ := tx.queueMessage(subject, "", nil, payload, nil)
	if number == 0 {
		return false
	}
	w := writer{tx.own, tx}
	isDirect := false
	if tx.established() && w.wouldWriteOnlyLast() {
		isDirect = w.out.direct.space.Take()
	}
	if isDirect {
		w.writeDirectly()
	} else {
		tx.awaitWritten(ctx)
	}
	return true
}

// wouldWriteOnlyLast reports whether the writer would now make one small write, with only the message that was just queued.
// An idle writer has no control operations. mu is held.
func (w writer) wouldWriteOnlyLast() bool {
	tx := w.tx
	isIdle := w.out.writer == writerIdle && !w.out.direct.isWriting && !w.isClosed()
	isUnhindered := w.publishesHere() && !tx.closing && !tx.delay.isOn() && !tx.slowStart.isOn()
	isSmall := len(tx.out.chunks) == 1 && tx.out.tally.Messages == 1 && tx.out.size <= liveness.SmallWrite
	return isIdle && isUnhindered && isSmall
}

// writeDirectly writes the queue in the caller's goroutine. mu is held, and is released during the write.
func (w writer) writeDirectly() {
	direct := &w.out.direct
	w.takeChunk(&w.tx.out)
	direct.isWriting = true
	w.wg.Add(1) // the supervisor requeues the chunk if the write fails; the idle writer keeps the count above 0
	defer w.wg.Done()

	w.tx.mu.Unlock()
	err := w.writeChunk()
	if err != nil {
		w.failWrite(err)
	}
	w.tx.mu.Lock()
	if err != nil {
		return
	}
	w.finishChunk()
	direct.isWriting = false
	if direct.hasDelayedWriter {
		direct.hasDelayedWriter = false
		w.wakeWriter()
	}
}
