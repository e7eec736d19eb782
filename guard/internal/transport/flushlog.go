package transport

import (
	"sync/atomic"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
)

// flushLog finds the messages that the program's own Flush has confirmed, so that Close neither
// waits for them nor counts them. It can miss a Flush, which is the safe side.
type flushLog struct {
	latest natsprivate.Flush // guarded by nats.go's lock

	// nats.go's counts of the messages before a PING, or nil.
	awaited, confirmed atomic.Pointer[connection.Tally]
}

// beforeWrite is called with nats.go's lock, or after Close. Flush writes its PING at once, so the
// first write that finds a Flush is its own.
func (l *flushLog) beforeWrite(client *Client) {
	flushes := client.flushes.Load()
	if flushes == nil {
		return
	}
	latest := flushes.LatestLocked()
	if latest == nil || latest == l.latest {
		return
	}
	l.latest = latest
	if flushes.IsWritingPingLocked() { // not so for the reconnect buffer, where messages can follow
		count := publishedOf(&client.Conn().Statistics)
		l.awaited.Store(&count)
	}
}

// beforeRead is called when nats.go has parsed the earlier data.
func (l *flushLog) beforeRead(client *Client) {
	awaited := l.awaited.Load()
	if awaited != nil && client.flushes.Load().AreAnswered() {
		l.confirmed.Store(awaited)
		l.awaited.CompareAndSwap(awaited, nil)
	}
}
