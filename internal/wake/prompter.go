package wake

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"vigil/internal/wake/pairs"
)

const (
	// Together, these allow 5,000 prompts a second. Each one makes a client reconnect.
	stepInterval   = 20 * time.Millisecond
	promptsPerStep = 100
	// promptTimeout is how long the kernel repeats a SYN that gets no answer.
	promptTimeout = 30 * time.Second
)

// socket is a file descriptor.
type socket int

// host has the system calls for prompts. None of them waits.
type host interface {
	maxSockets() int
	bind(pairs.Pair) (socket, error)
	connect(socket, pairs.Pair) error
	// finished returns the sockets whose connect has ended. The error is nil if the client's
	// address has answered.
	finished([]socket) map[socket]error
	close(socket)
}

// prompt is a socket with the local address of a lost connection.
type prompt struct {
	pair   pairs.Pair
	socket socket
	sentAt time.Time
}

// prompter paces the prompts, and closes their sockets.
type prompter struct {
	host host

	// Owned by the caller of step.
	prompted int
	silent   int   // of the prompted clients
	failed   tally // the kernel has refused to send, or has found no way to the client

	mu     sync.Mutex
	queued []prompt // guarded by mu
	sent   []prompt // guarded by mu
}

// bind queues a prompt.
func (p *prompter) bind(pair pairs.Pair) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queued) >= p.host.maxSockets() {
		return errTooMany
	}
	s, err := p.host.bind(pair)
	if err != nil {
		return fmt.Errorf("bind %v: %w", pair.Local, err)
	}
	p.queued = append(p.queued, prompt{pair: pair, socket: s})
	return nil
}

var errTooMany = fmt.Errorf("the limit is %d clients, and half of the limit of open files", maxPairs)

// step must be called every stepInterval.
func (p *prompter) step(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeFinishedLocked(now)
	p.sendNextLocked(now)
}

func (p *prompter) closeFinishedLocked(now time.Time) {
	sockets := make([]socket, len(p.sent))
	for i, s := range p.sent {
		sockets[i] = s.socket
	}
	finished := p.host.finished(sockets)
	open := p.sent[:0]
	for _, s := range p.sent {
		err, isFinished := finished[s.socket]
		switch {
		case err != nil:
			p.failed.add(fmt.Errorf("connect to %v: %w", s.pair.Remote, err))
		case isFinished:
			p.prompted++
		case now.Sub(s.sentAt) >= promptTimeout:
			p.prompted++
			p.silent++
		default:
			open = append(open, s)
			continue
		}
		p.host.close(s.socket)
	}
	p.sent = open
}

func (p *prompter) sendNextLocked(now time.Time) {
	n := min(len(p.queued), promptsPerStep)
	for _, s := range p.queued[:n] {
		if err := p.host.connect(s.socket, s.pair); err != nil {
			p.failed.add(fmt.Errorf("connect to %v: %w", s.pair.Remote, err))
			p.host.close(s.socket)
			continue
		}
		s.sentAt = now
		p.sent = append(p.sent, s)
	}
	p.queued = p.queued[n:]
}

func (p *prompter) isDone() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queued) == 0 && len(p.sent) == 0
}

// unanswered returns the pairs that would still need a prompt after a second crash.
func (p *prompter) unanswered() []pairs.Pair {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []pairs.Pair
	for _, s := range slices.Concat(p.sent, p.queued) {
		all = append(all, s.pair)
	}
	return all
}

func (p *prompter) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range slices.Concat(p.sent, p.queued) {
		p.host.close(s.socket)
	}
	p.sent = nil
	p.queued = nil
}
