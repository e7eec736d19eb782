package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"vigil/heartbeat"
	"vigil/internal/client/liveness"
)

// slowWrite is how long a write may delay a PING before the link counts as slow. On a fast link,
// writes end much sooner, even if the server is busy.
const slowWrite = 200 * time.Millisecond

// detection is the state of the watcher.
type detection struct {
	isWatched  atomic.Bool
	isSlowLink bool // owned by the watcher

	mu sync.Mutex

	// The results of the last check, for Describe. Guarded by mu.
	promise  heartbeat.Promise
	evidence heartbeat.Evidence
}

// Watch starts the detection, after nats.go has logged in. Further calls do nothing.
func (c *Conn) Watch() {
	w := &liveness.Watcher{
		Conn:      watched{c},
		Transport: c.Conn,
		Activity:  c.Activity,
		Heartbeat: c.client.cfg.Heartbeat,
		Bound:     c.client.cfg.Heartbeat.Bound(),
		Align:     true,
	}
	isFirst := c.detection.isWatched.CompareAndSwap(false, true)
	if !isFirst {
		return
	}
	// Owned by the transport. Ends with it, when no write holds nats.go's lock.
	go c.runPinger()
	// The PONG confirms all subscriptions. A watcher that found no PING would send another one.
	c.SendPing()
	// Owned by the transport. Ends with it.
	go c.runWatcher(w)
}

// IsWatched reports whether Watch was called.
func (c *Conn) IsWatched() bool { return c.detection.isWatched.Load() }

func (c *Conn) runWatcher(w *liveness.Watcher) {
	for {
		loss := w.Run(c.Done())
		if loss == nil || c.end.isLeftToClose.Load() {
			return
		}
		// Waiting for a recovery is only useful if the server may have messages for c.
		mayHaveQueuedMessages := loss.Cause.Stale() && c.host.IsInUse(c)
		if !mayHaveQueuedMessages {
			c.End(loss)
			return
		}
		isAlive := c.awaitRecovery(w, loss)
		if !isAlive {
			return
		}
	}
}

// watched is a transport as a liveness.Conn.
type watched struct{ *Conn }

func (c watched) Detector() heartbeat.Detector {
	return c.client.newDetector(c.address, c.Activity.LastHeard())
}

func (c watched) Facts(time.Time) liveness.Facts {
	isReading := c.Activity.InRead.Load()
	// nats.go's reader may have read a PONG, but cannot handle it while a blocked write holds the
	// lock. So unless the reader waits for data, any byte after a PING counts as its answer.
	var excusedUntil time.Time
	if !isReading {
		excusedUntil = c.Activity.LastHeard()
	}
	return liveness.Facts{
		Reading:   isReading,
		Writing:   c.out.isBusy.Load(),
		HasProxy:  c.Path().HasProxy(),
		Suspended: liveness.Suspended(),
		Pings:     c.pings.takeFacts(c.Activity, excusedUntil),
	}
}

func (c watched) Apply(d liveness.Decision, now time.Time) {
	c.detection.mu.Lock()
	c.detection.promise = d.Promise
	c.detection.evidence = d.Evidence
	c.detection.mu.Unlock()
	c.adaptToSlowLink(now)
	if d.Ping {
		c.SendPing()
	}
	c.host.OnState(c.Conn, d.State, now)
	for _, e := range d.Events {
		e.Server = c.Server().Name
		c.host.Emit(e)
	}
}

// adaptToSlowLink limits the send buffer once a write has delayed a PING. Without a limit, a PING
// could wait in the kernel after megabytes of data. A fast link needs no limit, and a small buffer
// costs CPU time.
func (c *Conn) adaptToSlowLink(now time.Time) {
	if c.detection.isSlowLink || !c.out.isBusy.Load() {
		return
	}
	since := c.pings.summary().unwrittenSince
	if !since.IsZero() && now.Sub(since) > slowWrite {
		c.detection.isSlowLink = true
		liveness.LimitSendBuffer(c.Conn, c.Activity)
	}
}
