package brokercmd

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"vigil/internal/base/units"
)

const (
	// maxLogQueue limits the lines that wait for standard error, in bytes. It is enough for the disconnects of about
	// 100,000 clients with -D. The lines that are being written can take as much again.
	maxLogQueue = 16 << 20
	// logChunk is the most that Linux writes to a pipe without mixing it with the output of other processes.
	logChunk = 4096
	// logStallTimeout is how long the end of the program waits for a reader that takes nothing.
	logStallTimeout = 2 * time.Second
)

// openStderr returns a writer to standard error that never waits for a reader. Call flush after the last write.
func openStderr(program string) (w io.Writer, flush func()) {
	info, err := os.Stderr.Stat()
	if err == nil && info.Mode().IsRegular() { // has no reader; without a queue, not even SIGKILL loses a line
		return os.Stderr, func() {}
	}
	q := startLogQueue(program, os.Stderr, maxLogQueue)
	return q, q.close
}

// logQueue is an io.Writer for whole lines that never blocks. If its output is too slow, it drops lines and later
// writes their number.
type logQueue struct {
	// Fixed after construction.
	program  string
	out      io.Writer
	limit    int           // for queued, in bytes
	progress chan struct{} // gets a value after each write to out; closed after the last one

	mu      sync.Mutex
	changed sync.Cond

	// Guarded by mu.
	queued   []byte
	dropped  int64 // lines after those in queued
	isClosed bool
}

// startLogQueue starts a queue. The caller must close it.
func startLogQueue(program string, out io.Writer, limit int) *logQueue {
	q := &logQueue{program: program, out: out, limit: limit, progress: make(chan struct{}, 1)}
	q.changed.L = &q.mu
	go q.writeAll() // ends after close, or with the process if out is blocked
	return q
}

// Write queues or drops a line.
func (q *logQueue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued) >= q.limit {
		q.dropped++
		return len(line), nil
	}
	q.queued = append(q.queued, line...)
	q.changed.Signal()
	return len(line), nil
}

// take waits for lines and removes them from the queue. It returns none if the queue is closed and empty.
func (q *logQueue) take() []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.queued) == 0 && !q.isClosed {
		q.changed.Wait()
	}
	lines := q.queued
	if q.dropped > 0 {
		lines = fmt.Appendf(lines, "%s: dropped %s of the log: standard error was not read in time\n", q.program, units.Count(q.dropped, "line"))
	}
	q.queued = nil
	q.dropped = 0
	return lines
}

// writeAll writes lines until the queue is closed and empty.
func (q *logQueue) writeAll() {
	defer close(q.progress)
	for lines := q.take(); len(lines) > 0; lines = q.take() {
		for len(lines) > 0 {
			chunk := firstChunk(lines)
			lines = lines[len(chunk):]
			_, _ = q.out.Write(chunk) // there is no other place to report an error
			select {
			case q.progress <- struct{}{}:
			default:
			}
		}
	}
}

// firstChunk returns the whole lines that fit into logChunk, or the beginning of a longer line.
func firstChunk(lines []byte) []byte {
	chunk := lines[:min(len(lines), logChunk)]
	if end := bytes.LastIndexByte(chunk, '\n'); end >= 0 {
		return chunk[:end+1]
	}
	return chunk
}

// close waits until all lines are written, or until the output has taken nothing for logStallTimeout.
func (q *logQueue) close() {
	q.mu.Lock()
	q.isClosed = true
	q.changed.Signal()
	q.mu.Unlock()
	for {
		select {
		case _, isWriting := <-q.progress:
			if !isWriting {
				return
			}
		case <-time.After(logStallTimeout):
			return
		}
	}
}
