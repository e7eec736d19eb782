package netpoll

import "syscall"

// maxPostponed limits the tasks that postIfBehind adds to the queue. So they delay a PING by a few milliseconds at most.
const maxPostponed = 512

// postponing decides whether a write waits for its client's turn, so that the output of further publishers can join it.
// Poller.mu guards it.
type postponing struct {
	tasks      int    // in the queue, with isPostponed
	inputTurns uint16 // counts the turns with EPOLLIN, and may wrap around
}

// postIfBehind queues a turn of t if that is likely to save writes, and reports whether the turn will come. It wakes no
// worker: the one that runs the waiting tasks runs t, too.
func (p *Poller) postIfBehind(t *Task, events uint32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	isWorthIt := p.postponing.isWorthIt(t, &p.ready)
	t.outputAt = p.postponing.inputTurns
	if !isWorthIt {
		return false
	}
	if !t.queued {
		t.isPostponed = true
		p.postponing.tasks++
	}
	p.postLocked(t, events)
	return true
}

func (s *postponing) isWorthIt(t *Task, ready *taskQueue) bool {
	// A turn that has begun may wait for long, see RunBlocking.
	isInTurn := t.queued && t.next == nil && t != ready.last
	// Turns that only write do not count. Otherwise one fan-out would keep the queue full.
	inputWaits := ready.count > 0 && (ready.first.events|ready.last.events)&syscall.EPOLLIN != 0
	// More output is likely only if the last one came within a round through the queue. A quiet client's request
	// or reply must not wait for the turns of publishers that flood.
	round := ready.count - s.tasks + 2 // with the turns in progress
	isQuiet := int(s.inputTurns-t.outputAt) > round
	hasSpace := t.queued || s.tasks < maxPostponed
	return inputWaits && hasSpace && !isInTurn && !isQuiet
}

// beginTurn is called when t has left the queue, and still has its events.
func (s *postponing) beginTurn(t *Task) {
	if t.isPostponed {
		t.isPostponed = false
		s.tasks--
	}
	if t.events&syscall.EPOLLIN != 0 {
		s.inputTurns++
	}
	if t.events&syscall.EPOLLOUT != 0 {
		t.outputAt = s.inputTurns
	}
}
