package matrix

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"vigil/internal/lab"
)

// dispatcher runs several trials at the same time. It limits the number of hosts, of clients, and of trials that keep the
// machine busy. Only one goroutine uses it.
type dispatcher struct {
	matrix  Matrix
	pending []*trial // not started yet
	// How many trials are in progress, how many hosts and clients they have, and how many of them are heavy (see isHeavy).
	running, hosts, clients, nodeClients, heavy int
	found                                       Findings
	fatalErr                                    error // ends the run without findings
}

// trialResult has the cells of a trial that has ended, or its error.
type trialResult struct {
	*trial
	cells []Cell
	err   error
}

func newDispatcher(m Matrix, trials []*trial) *dispatcher {
	d := &dispatcher{matrix: m, pending: slices.Clone(trials)}
	// The heavy trials are first, because they run one after the other. Then the longest trials follow.
	slices.SortStableFunc(d.pending, func(a, b *trial) int {
		if a.isHeavy() != b.isHeavy() {
			if a.isHeavy() {
				return -1
			}
			return 1
		}
		return cmp.Compare(b.length(), a.length())
	})
	return d
}

// run runs all trials, and calls onProgress after each. It ends earlier if ctx ends, or if the user's program never
// connects.
func (d *dispatcher) run(ctx context.Context, onProgress func(Progress)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	total := len(d.pending)
	length, began := d.matrix.lengthOf(d.pending), time.Now()
	ended := make(chan trialResult)
	onProgress(Progress{All: total, Left: length})
	// After ctx has ended, the loop only waits for the trials in progress.
	for {
		if ctx.Err() == nil {
			d.startAll(ctx, ended)
		}
		if d.running == 0 {
			break
		}
		e := <-ended
		d.collect(e)
		if d.fatalErr != nil {
			cancel()
		}
		done := total - len(d.pending) - d.running
		left := d.matrix.lengthOf(d.pending)
		if left == 0 { // no trial is pending: use the rest of the estimate made at the start
			left = max(0, length-time.Since(began))
		}
		onProgress(Progress{Done: done, All: total, Left: left, What: e.String()})
	}
	d.found.Trials = total
	d.found.Unfinished += len(d.pending)
}

// startAll starts all pending trials that fit into the limits.
func (d *dispatcher) startAll(ctx context.Context, ended chan<- trialResult) {
	d.pending = slices.DeleteFunc(d.pending, func(t *trial) bool {
		if !d.fits(t) {
			return false
		}
		d.addRunning(t, 1)
		// dispatcher.run waits for this goroutine, by receiving its result.
		go func() {
			cells, err := t.perform(ctx)
			ended <- trialResult{t, cells, err}
		}()
		return true
	})
}

// fits reports whether a trial can start now. If no other trial is in progress, it always can, even if it exceeds the
// limits.
func (d *dispatcher) fits(t *trial) bool {
	if d.running == 0 {
		return true
	}
	hostsFit := d.hosts+t.hosts() <= lab.MaxHosts
	clientsFit := d.clients+len(t.Clients) <= maxClients && d.nodeClients+t.nodeClients() <= maxNodeClients
	loadFits := !t.isHeavy() || d.heavy < d.matrix.maxHeavyTrials()
	return hostsFit && clientsFit && loadFits
}

// addRunning adds a trial to those in progress, or removes it if n is -1.
func (d *dispatcher) addRunning(t *trial, n int) {
	d.running += n
	d.hosts += n * t.hosts()
	d.clients += n * len(t.Clients)
	d.nodeClients += n * t.nodeClients()
	if t.isHeavy() {
		d.heavy += n
	}
}

// collect adds the result of a trial to the findings.
func (d *dispatcher) collect(e trialResult) {
	d.addRunning(e.trial, -1)
	switch {
	case errors.Is(e.err, ErrProgram) && len(d.found.Cells) == 0 && d.fatalErr == nil: // no trial has worked so far
		d.fatalErr = e.err
	case errors.Is(e.err, context.Canceled):
		d.found.Unfinished++
	case errors.Is(e.err, errors.ErrUnsupported), errors.Is(e.err, errDisturbed):
		d.found.Skipped = append(d.found.Skipped, e.String()+": "+e.err.Error())
	case e.err != nil:
		d.found.Failed = append(d.found.Failed, e.String()+": "+e.err.Error())
	default:
		d.found.Cells = append(d.found.Cells, e.cells...)
	}
}
