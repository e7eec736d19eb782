// Package wake ends the connections that a broker has lost in a crash of its host.
//
// While the broker runs, a file lists the addresses of its connections. After a crash, the next
// broker prompts each former client: it sends a SYN with the addresses of the old connection. The
// client's kernel answers with an ACK for that connection, and our kernel resets it (RFC 9293,
// section 3.5.1). The client's library then reconnects. No step needs a privilege.
//
// A prompt cannot disturb a live connection: the kernel refuses a second one with its addresses.
package wake

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"vigil/internal/failover/wake/pairs"
)

// Waker prompts the former clients of one port, and records the present ones.
type Waker struct {
	log      *slog.Logger
	skipped  tally // pairs of the file that get no prompt
	prompter prompter
	recorder recorder

	cancel  context.CancelFunc // nil before Start
	running sync.WaitGroup
}

// Prepare reads the file, and binds a socket for each former client. It sends and writes nothing.
// Call it before the broker listens, because the kernel refuses to bind the port after that.
func Prepare(path string, port int, log *slog.Logger) (*Waker, error) {
	if port < 1 || port > math.MaxUint16 {
		return nil, fmt.Errorf("wake file %s: the port is random; give the broker a fixed one", path)
	}
	host, err := newHost()
	if err != nil {
		return nil, fmt.Errorf("wake file %s: %w", path, err)
	}
	log = log.With("file", path)
	former, err := readFile(path)
	if errors.Is(err, errOnlyZeros) {
		log.Warn("cannot prompt the former clients", "error", err)
	} else if err != nil {
		return nil, fmt.Errorf("wake file %s: %w", path, err)
	}
	return newWaker(host, former, uint16(port), diskFile(path), log), nil
}

func newWaker(h host, former []pairs.Pair, port uint16, file storage, log *slog.Logger) *Waker {
	w := &Waker{log: log}
	w.prompter.host = h
	w.recorder = recorder{port: port, file: file, log: log}
	// A bind can be slow if the previous one had another address.
	byAddress := func(a, b pairs.Pair) int { return a.Local.Addr().Compare(b.Local.Addr()) }
	for _, p := range slices.SortedStableFunc(slices.Values(former), byAddress) {
		if p.Local.Port() != port {
			w.skipped.add(errors.New("the broker had another port"))
		} else if err := w.prompter.bind(p); err != nil {
			w.skipped.add(err)
		}
	}
	return w
}

// Start begins to prompt and to record. Call it when the broker accepts clients. Any earlier, a
// client could use up its attempts to reconnect.
func (w *Waker) Start(clients pairs.Source) {
	if w.skipped.count > 0 {
		w.log.Warn("cannot prompt some former clients", "skipped", w.skipped.count, "error", w.skipped.first)
	}
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel = cancel
	// Close ends both goroutines. They are two, so that a slow disk delays no prompt.
	w.running.Go(func() { w.prompt(ctx) })
	w.running.Go(func() { w.record(ctx, clients) })
}

// Close releases the sockets. After Start, it also removes all pairs from the file: call it when
// the broker has closed its connections. Without Start, the file stays as it is.
func (w *Waker) Close() {
	if w.cancel != nil {
		w.cancel()
		w.running.Wait()
		if err := w.recorder.file.save(format(nil)); err != nil {
			w.log.Warn("cannot empty the wake file; the next start may prompt its clients", "error", err)
		}
	}
	w.prompter.closeAll()
}

func (w *Waker) prompt(ctx context.Context) {
	p := &w.prompter
	if p.isDone() {
		return
	}
	for ticks := time.Tick(stepInterval); !p.isDone() && ctx.Err() == nil; {
		p.step(time.Now())
		<-ticks
	}
	// The line does not claim that the clients are awake: a NAT refuses a SYN just as they do.
	log := w.log.With("prompted", p.prompted, "silent", p.silent)
	if p.failed.count > 0 {
		log = log.With("failed", p.failed.count, "error", p.failed.first)
	}
	if n := len(p.unanswered()); n > 0 {
		log = log.With("interrupted", n)
	}
	log.Warn("prompted the clients from before the crash")
}

func (w *Waker) record(ctx context.Context, clients pairs.Source) {
	for ticks := time.Tick(recordInterval); ; {
		w.recorder.update(clients, w.prompter.unanswered())
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
	}
}

// tally counts errors for one line in the log.
type tally struct {
	count int
	first error
}

func (t *tally) add(err error) {
	t.count++
	if t.first == nil {
		t.first = err
	}
}
