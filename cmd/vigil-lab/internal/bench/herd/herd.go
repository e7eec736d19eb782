// Package herd runs thousands of clients of one library in a worker process. The bench kills their broker, and measures
// how soon they have reconnected.
package herd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab/fault"
)

// Command is the hidden command that runs the clients. Its arguments are the library's name, the number of clients, and
// the URL of their broker.
const Command = "herd"

// maxDials is the number of clients that connect at the same time at the start.
const maxDials = 100

// Run runs n clients of a library, each with one subscription, until the parent process ends. It prints the control URL
// to out at once. The clients begin to connect, a hundred at a time, when the bench has connected to that URL. The order
// [worker.Reset] marks all clients as not connected, so that the next reports count only those that reconnect.
func Run(library string, n int, url string, out io.Writer) error {
	fault.ExitWithParent()
	connect, ok := libraries[library]
	if !ok {
		return fmt.Errorf("herd: unknown client library %q", library)
	}
	l, err := worker.Listen()
	if err != nil {
		return fmt.Errorf("herd: control: %w", err)
	}
	defer l.Close()
	if err := worker.Announce(l, out); err != nil {
		return fmt.Errorf("herd: print the address: %w", err)
	}
	h := &herd{connectedAfter: make([]time.Duration, n)}
	begin := func() {
		h.start = time.Now()
		go h.connectAll(connect, url) // ends with the process at the latest
	}
	if err := worker.Serve(l, begin, h.answer); err != nil {
		return fmt.Errorf("herd: control: %w", err)
	}
	return nil
}

// herd has the times at which the clients connected.
type herd struct {
	mu sync.Mutex
	// Guarded by mu.
	start          time.Time       // the start, or the last reset
	connectedAfter []time.Duration // for each client, the time from start until it was connected; 0 if it was not
}

// connectFunc connects a client and subscribes. ctx limits only this first connect. Later, the client calls onReconnect
// whenever it has reconnected and the broker has confirmed the subscription again.
type connectFunc func(ctx context.Context, url string, onReconnect func()) error

// attemptTimeout limits an attempt to connect a client at the start. After a failed attempt, there is another one.
const attemptTimeout = time.Minute

// connectAll connects all clients, and returns when they are connected.
func (h *herd) connectAll(connect connectFunc, url string) {
	var all sync.WaitGroup
	slots := make(chan struct{}, maxDials)
	for i := range h.connectedAfter {
		slots <- struct{}{}
		// This goroutine ends when the client is connected.
		all.Go(func() {
			setConnected := func() { h.setConnected(i) }
			for !tryConnect(connect, url, setConnected) {
			}
			setConnected()
			<-slots
		})
	}
	all.Wait()
}

// tryConnect reports whether the client is connected and subscribed.
func tryConnect(connect connectFunc, url string, onReconnect func()) bool {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()
	return connect(ctx, url, onReconnect) == nil
}

// setConnected records that client i is connected. Only the first call since the last reset counts.
func (h *herd) setConnected(i int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.connectedAfter[i] == 0 {
		h.connectedAfter[i] = time.Since(h.start)
	}
}

func (h *herd) reset() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.start = time.Now()
	clear(h.connectedAfter)
}

// answer carries out an order of the bench.
func (h *herd) answer(o worker.Order) worker.Report {
	if o == worker.Reset {
		h.reset()
	}
	return h.report()
}

// report returns how many clients are connected, and how long that took.
func (h *herd) report() worker.Report {
	h.mu.Lock()
	times := slices.DeleteFunc(slices.Clone(h.connectedAfter), func(d time.Duration) bool { return d == 0 })
	h.mu.Unlock()
	slices.Sort(times)
	// when returns the microseconds until this percentage of the clients was connected, or 0.
	when := func(percent int) float64 {
		n := (len(h.connectedAfter)*percent + 99) / 100
		if n > len(times) {
			return 0
		}
		return float64(times[n-1].Microseconds())
	}
	return worker.Report{Connected: len(times), Half: when(50), Most: when(99), All: when(100)}
}
