package transport

import (
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
)

// flushLog finds the messages that the program's own Flush has confirmed, so that Close neither
// waits for them nor counts them. It can miss a Flush, which is the safe side.
type flushLog struct {
	// Guarded by nats.go's lock. There is only one reader, so it needs that lock only for reading.
	latest         natsprivate.Flush
	awaited        []connection.Tally // nats.go's count of the messages before each Flush
	maxUnanswered  int                // PINGs at the last write; since then, there can only be fewer
	hasMissedWrite bool               // the last write came before Client.SetConn

	hasAwaited atomic.Bool
	confirmed  atomic.Pointer[connection.Tally] // the count of the last answered Flush, or nil
}

// addWriteLocked records a write. Flush writes its PING at once, so the first write that finds a
// Flush is its own. Only in the reconnect buffer can messages follow that PING.
func (l *flushLog) addWriteLocked(flushes *natsprivate.Flushes, nc *nats.Conn) {
	latest := flushes.LatestLocked()
	isNew := latest != nil && latest != l.latest && !l.hasMissedWrite
	if isNew && flushes.IsWritingBufferLocked() {
		l.awaited = append(l.awaited, publishedOf(&nc.Statistics))
		l.hasAwaited.Store(true)
	}
	l.latest = latest
	l.hasMissedWrite = false
	l.maxUnanswered, _ = flushes.UnansweredLocked()
	l.confirmLocked(flushes)
}

// beforeRead is called when nats.go has parsed the earlier data.
func (l *flushLog) beforeRead(flushes *natsprivate.Flushes) {
	if flushes == nil || !l.hasAwaited.Load() {
		return
	}
	isLocked := flushes.TryRLock()
	if isLocked {
		defer flushes.RUnlock()
		l.confirmLocked(flushes)
	}
}

// confirmLocked removes the answered ones from awaited. A server answers PINGs in order.
func (l *flushLog) confirmLocked(flushes *natsprivate.Flushes) {
	unanswered, ok := flushes.UnansweredLocked()
	answered := len(l.awaited) - unanswered
	if !ok || answered <= 0 {
		return
	}
	count := l.awaited[answered-1]
	l.confirmed.Store(&count)
	l.awaited = slices.Delete(l.awaited, 0, answered)
	l.hasAwaited.Store(len(l.awaited) > 0)
}
