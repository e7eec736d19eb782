package wake

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"vigil/internal/failover/wake/pairs"
)

const (
	// Together, these allow 5,000 prompts a second. Each one makes a client reconnect.
	stepInterval   = 20 * time.Millisecond
	promptsPerStep = 100
	// promptTimeout limits all attempts for one client. The kernel repeats a SYN that gets no answer.
	promptTimeout = 30 * time.Second
	// retryWait follows a failed attempt. After a reboot, the link or a route may come up later
	// than the broker.
	retryWait = time.Second
)

// errStillConnected means that the client needs no prompt. It may be connected to an earlier broker
// in lame duck mode.
var errStillConnected = errors.New("this host still has the connection")

// socket is a file descriptor.
type socket int

// host has the system calls for prompts. None of them waits.
type host interface {
	maxSockets() int
	bind(pairs.Pair) (socket, error)
	// connect may be called again after a failed attempt.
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

	deadline time.Time // zero before the first attempt
	retryAt  time.Time // zero until an attempt has failed
	err      error     // of the latest attempt that has failed
}

// prompter paces the prompts, and closes their sockets.
type prompter struct {
	host host

	// Owned by the caller of step.
	prompted int
	silent   int   // of the prompted clients
	failed   tally // the kernel has refused to send, or has found no way to the client

	mu     sync.Mutex
	queued []prompt // guarded by mu; in the order of retryAt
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
	p.checkSentLocked(now)
	p.sendNextLocked(now)
}

func (p *prompter) checkSentLocked(now time.Time) {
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
			p.retryOrFailLocked(s, err, now)
		case isFinished:
			p.prompted++
			p.host.close(s.socket)
		case now.Before(s.deadline):
			open = append(open, s)
		case s.err != nil: // the kernel needs seconds to report an unreachable client again
			p.fail(s, s.err)
		default:
			p.prompted++
			p.silent++
			p.host.close(s.socket)
		}
	}
	p.sent = open
}

func (p *prompter) sendNextLocked(now time.Time) {
	for range promptsPerStep {
		if len(p.queued) == 0 || now.Before(p.queued[0].retryAt) {
			return
		}
		s := p.queued[0]
		p.queued = p.queued[1:]
		if s.deadline.IsZero() {
			s.deadline = now.Add(promptTimeout)
		}
		if err := p.host.connect(s.socket, s.pair); err != nil {
			p.retryOrFailLocked(s, err, now)
			continue
		}
		p.sent = append(p.sent, s)
	}
}

// retryOrFailLocked handles a failed attempt. The next one uses the same socket, because a new one
// cannot be bound while the broker listens.
func (p *prompter) retryOrFailLocked(s prompt, err error, now time.Time) {
	if errors.Is(err, errStillConnected) || !now.Before(s.deadline) {
		p.fail(s, err)
		return
	}
	s.err = err
	s.retryAt = now.Add(retryWait)
	p.queued = append(p.queued, s)
}

func (p *prompter) fail(s prompt, err error) {
	p.failed.add(fmt.Errorf("connect to %v: %w", s.pair.Remote, err))
	p.host.close(s.socket)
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
