package guard

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/takeback"
)

// conn is the transport that nats.go uses, below its TLS and WebSocket. With it, the guard sees when data arrives, and
// can close a stale connection. It cannot use nats.go's own methods for that: they would wait for a lock that a
// blocked write holds.
type conn struct {
	// Fixed after construction.
	liveness.Socket
	guard           *guard
	readAhead       []byte        // data that the guard has read before nats.go got the connection
	address         string        // eventName of the address that was dialled
	suspendedBefore time.Duration // how long the machine had been suspended when the connection began
	ended           chan struct{} // closed when the connection is closed or lost
	mayReport       chan struct{} // closed when Read may return the loss to nats.go: see letDrain

	loginTried    atomic.Bool  // nats.go has tried to log in
	isServerFull  atomic.Bool  // the server has refused the login in plain text, because of a connection limit
	watched       atomic.Bool  // nats.go has finished the handshake, and the guard watches the connection
	reading       atomic.Bool  // nats.go waits in Read
	writing       atomic.Bool  // a write is in progress
	writtenBytes  atomic.Int64 // bytes that nats.go has written
	writeDeadline atomic.Int64 // that nats.go has set, in Unix nanoseconds; 0 means no deadline

	stale       atomic.Pointer[staleness] // nil if the connection is not stale
	plain       atomic.Bool               // without TLS and WebSocket
	holding     atomic.Bool               // Write puts data into held, not into the socket
	interrupted atomic.Bool               // startHolding has interrupted a write with a deadline
	held        heldWrites                // data that the socket has not accepted
	published   published                 // messages that it has accepted
	// partlyWritten is set if the socket has accepted only a part of the last write. keptUnflushed is set when
	// keepUnflushed has added nats.go's buffer to held.
	partlyWritten, keptUnflushed atomic.Bool

	previous *conn // a previous connection whose held messages must still be sent, or nil; guarded by nats.go's lock

	handshake handshake

	watcher *liveness.Watcher // set by watch, before the first PING

	closeOnce   sync.Once // for closeWith
	allowReport func()    // closes mayReport; further calls do nothing

	// Set before ended is closed.
	loss     *connection.Loss
	draining bool // nats.go still handles the messages that have arrived: see letDrain

	mu sync.Mutex

	// Guarded by mu.
	server    string // name or URL of the server for events
	identity  serverIdentity
	pingWaits bool      // a PING waits for nats.go's lock
	slowLink  bool      // a write has delayed a PING for longer than slowWrite
	pings     []*ping   // unanswered, the oldest first
	lastPing  time.Time // when the last PING was sent
	confirmed int64     // writtenBytes at the last answered PING: the server has received these bytes
	pongs     liveness.PongTimes
	answered  liveness.Answers // for the merger
	path      liveness.Path
	answers   []liveness.Answer // PONGs since the last call of Facts
	promise   heartbeat.Promise
	evidence  heartbeat.Evidence

	numPongs        int
	receivedAtPongs [2]int64 // Activity.Received at the last two PONGs, the older first
}

// ping is an unanswered PING.
type ping struct {
	requested time.Time // before the PING was written
	sent      time.Time
	before    connection.Tally // the messages that its PONG confirms; guarded by published.mu
	published outCount         // before the PING; set before it is written
	end       int64            // writtenBytes up to the end of the PING; 0 until it is written
}

const (
	// maxPings limits the unanswered PINGs.
	maxPings = 64
	// maxPingSize is the maximum size of a PING in bytes, including the overhead of TLS or a WebSocket.
	maxPingSize = 48
	// writeChunk is the maximum size of one write on systems without TCP_INFO. There, only finished writes show
	// that the server is alive. At 1 Mbit/s, a chunk takes an eighth of a second.
	writeChunk = 16 << 10
)

func newConn(g *guard, nc net.Conn, server string) *conn {
	c := &conn{Socket: liveness.Socket{Conn: nc, Activity: liveness.NewActivity(time.Now())}, guard: g, suspendedBefore: liveness.Suspended(), ended: make(chan struct{}), address: server, server: server}
	c.mayReport = make(chan struct{})
	c.allowReport = sync.OnceFunc(func() { close(c.mayReport) })
	c.pongs.PingSent = time.Now()
	c.path = liveness.NewPath(nc, c.Activity)
	c.published.log = takeback.NewLog(nc, &c.Activity.Sent, g.cfg.ResendUnacknowledged)
	if !c.Activity.KnowsTCP() {
		// Without TCP_INFO, only finished writes show that the server is alive. With a large send buffer, writes would
		// also finish if the server were dead.
		liveness.LimitSendBuffer(nc, c.Activity)
	}
	return c
}

// Read is called by nats.go, TLS or the WebSocket.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.read(b)
	if n > 0 && !c.handshake.hasLine {
		c.observeInfo(b[:n])
	}
	if !c.loginTried.Load() && hasLimitError(b[:n]) {
		c.isServerFull.Store(true)
	}
	return n, err
}

func (c *conn) read(b []byte) (int, error) {
	if len(c.readAhead) > 0 {
		n := copy(b, c.readAhead)
		c.readAhead = c.readAhead[n:]
		return n, nil
	}
	c.reading.Store(true)
	n, err := c.Socket.Read(b)
	c.reading.Store(false)
	if n == 0 {
		// If the program has called Drain, letDrain delays the report of the loss.
		if err = c.closeOnError(err); err != nil && c.hasEnded() {
			<-c.mayReport
		}
		return 0, err
	}
	return n, nil
}

// Write is called by nats.go, TLS or the WebSocket.
func (c *conn) Write(b []byte) (written int, err error) {
	if !c.loginTried.Load() {
		c.handshake.lastWrite = time.Now()
		if bytes.HasPrefix(b, []byte("CONNECT ")) {
			c.plain.Store(true) // with TLS or a WebSocket, this text would be encoded
		}
	}
	c.writing.Store(true)
	defer c.writing.Store(false)
	if c.previous != nil {
		if err := c.sendUnsent(b); err != nil {
			return c.writeResult(b, 0, err)
		}
	}
	c.writtenBytes.Add(int64(len(b)))
	for {
		if len(b) > 0 && written == 0 && c.holding.Load() {
			if err := c.awaitHeldSpace(); err != nil {
				c.writtenBytes.Add(-int64(len(b)))
				return 0, err
			}
		}
		if len(b) > 0 && c.holding.Load() && c.hold(b, written) {
			return len(b), nil
		}
		n, err := c.writeSocket(b[written:])
		written += n
		if errors.Is(err, os.ErrDeadlineExceeded) && (c.holding.Load() || c.interrupted.Swap(false)) {
			continue // startHolding has set the deadline: hold the rest, or write it if the connection is alive again
		}
		if written > 0 && errors.Is(err, os.ErrDeadlineExceeded) && c.loginTried.Load() {
			// A timeout of nats.go has cut an operation, so the connection cannot be used any more.
			err = fmt.Errorf("write timeout after %d of %d bytes", written, len(b))
		}
		if err == nil && written > 0 {
			c.delayIfStale()
		}
		return c.writeResult(b, written, err)
	}
}

// writeSocket writes b to the socket, and records its messages.
func (c *conn) writeSocket(b []byte) (written int, err error) {
	if !c.plain.Load() {
		return c.writeChunks(b)
	}
	c.published.writing.Lock()
	defer c.published.writing.Unlock()
	offset := c.Activity.Sent.Load()
	written, err = c.writeChunks(b)
	c.published.add(b, written, offset)
	return written, err
}

// writeChunks writes b in chunks if the kernel has no TCP_INFO.
func (c *conn) writeChunks(b []byte) (written int, err error) {
	if c.Activity.KnowsTCP() {
		return c.Socket.Write(b)
	}
	for chunk := range slices.Chunk(b, writeChunk) {
		n, err := c.Socket.Write(chunk)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// writeResult returns the result of Write, and closes the connection if err is an error of the socket.
//
// On a lost connection, Write still reports success, as a socket does for a while after its server has disappeared. The rest
// of the data is then held for the next connection, or counts as unconfirmed.
func (c *conn) writeResult(b []byte, written int, err error) (int, error) {
	if err = c.closeOnError(err); err != nil && c.hasEnded() {
		reconnects := c.loginTried.Load() && c.guard.willReconnect()
		if reconnects && c.plain.Load() && !c.isHeldFull() {
			c.held.add(b, written)
			return len(b), nil
		}
		if reconnects && !c.plain.Load() || c.draining {
			return len(b), nil
		}
	}
	c.partlyWritten.Store(err != nil && written > 0)
	return written, err
}

// SetDeadline is called by nats.go before the login, to limit its time. After the login, nats.go calls it with the
// zero time.
func (c *conn) SetDeadline(t time.Time) error {
	if t.IsZero() && !c.loginTried.Load() {
		c.observeLogin()
		c.loginTried.Store(true)
	}
	return c.Conn.SetDeadline(t)
}

// SetWriteDeadline is called by nats.go before and after each write, for nats.FlusherTimeout.
func (c *conn) SetWriteDeadline(t time.Time) error {
	if t.IsZero() {
		c.writeDeadline.Store(0)
	} else {
		c.writeDeadline.Store(t.UnixNano())
	}
	return c.Conn.SetWriteDeadline(t)
}

// Close is called by nats.go: the program closes the connection, or nats.go has found an error.
func (c *conn) Close() error {
	// A stale connection may work again, and nats.go may drain and close it before awaitRecovery detects that. So check
	// now, to report that it has resumed.
	if s, now := c.stale.Load(), time.Now(); s != nil && !c.hasEnded() && liveness.IsAlive(c.Activity, s.loss, liveness.TCPInfo(c.Conn, c.Activity), now) {
		c.guard.onAlive(c)
	}
	if c.guard.isClosedForGood() {
		c.closeForGood()
	} else {
		c.finishClose()
	}
	return nil
}

func (c *conn) finishClose() {
	c.closeWith(&connection.Loss{Cause: connection.CauseUnknown, Err: errByNATS})
	c.keepUnflushed() // after closeWith, which ends a write of release
	c.guard.addLastWritesToOutage(c)
	c.allowReport()
}

var errByNATS = errors.New("nats.go has closed the connection; its own handlers get the reason")

// closeOnError closes the connection if err is an error of the socket. It returns the error for nats.go and its
// handlers.
func (c *conn) closeOnError(err error) error {
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) { // nats.go has set a deadline; the connection works
		return err
	}
	cause := liveness.CauseOfEnd(connection.CauseOfError(err), c.knownIdentity().inLameDuck)
	c.closeWith(&connection.Loss{Cause: cause, Err: err})
	if c.watched.Load() { // the handshake has finished: the program's handlers get this error
		return c.loss
	}
	return err
}

// closeWith closes the connection and reports loss as the reason. If the connection was already stale, it keeps the
// loss that was reported when it became stale. Only the first call has an effect.
func (c *conn) closeWith(loss *connection.Loss) {
	c.closeOnce.Do(func() {
		if c.loginTried.Load() && !errors.Is(loss, errByNATS) {
			c.guard.awaitFollow()
			c.draining = c.guard.isDraining()
		}
		stale := c.stale.Load()
		if stale != nil {
			loss = stale.loss
			takenBack, err := c.takeBack(loss)
			c.guard.addStaleWritesToOutage(c, takenBack, err)
		} else {
			c.fillMissing(loss)
		}
		c.loss = loss
		if loss.Cause.Stale() {
			c.avoidServer()
		}
		if c.draining {
			// Owned by the connection. Ends when nats.go has drained its subscriptions, or is closed.
			go c.letDrain()
		} else {
			c.allowReport()
		}
		close(c.ended)
		c.guard.onLoss(c, lines.Ended, loss)
		c.closeSocket(loss)
	})
}

// fillMissing sets the missing fields of a loss.
func (c *conn) fillMissing(loss *connection.Loss) {
	loss.Server = c.name()
	if loss.Cause.Stale() && loss.Err == nil {
		loss.Err = nats.ErrStaleConnection // the error that programs know from nats.go
	}
	if loss.At.IsZero() {
		loss.At = time.Now()
	}
	if loss.Evidence.LastHeard.IsZero() {
		loss.Evidence.LastHeard = c.Activity.LastHeard()
		loss.Evidence.Silence = loss.At.Sub(loss.Evidence.LastHeard)
	}
}

// letDrain lets Read return the loss only when nats.go has handled the messages that had arrived. If nats.go knew of
// the loss sooner, it would drop them, although the program has called Drain. The timeouts of nats.go limit the wait.
func (c *conn) letDrain() {
	<-c.ended // once c has ended, no write holds nats.go's lock for long
	nc := c.guard.nc
	drained := nc.StatusChanged(nats.DRAINING_PUBS, nats.CLOSED)
	if nc.Status() == nats.DRAINING_SUBS {
		<-drained
	}
	c.allowReport()
}

func (c *conn) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// name returns the server's name or URL for events.
func (c *conn) name() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.server
}

func (c *conn) rename(server string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.server = server
}

// watch starts to watch the connection. nats.go must have finished the handshake.
func (c *conn) watch() {
	if !c.watched.CompareAndSwap(false, true) {
		return
	}
	w := &liveness.Watcher{Conn: c, Transport: c.Conn, Activity: c.Activity, Heartbeat: c.guard.cfg.Heartbeat, Bound: c.guard.cfg.Heartbeat.Bound(), Align: true}
	c.watcher = w
	// Owned by the connection. Ends when the connection has ended.
	go func() {
		for {
			loss := w.Run(c.ended)
			if loss == nil {
				return
			}
			// Only a stale connection is worth keeping open, and only if it is in use: its subscriptions are confirmed.
			if !loss.Cause.Stale() || !c.guard.isInUse(c) {
				c.closeWith(loss)
				return
			}
			isAlive := c.awaitRecovery(loss)
			if !isAlive {
				return
			}
		}
	}()
	c.sendPing() // its PONG confirms all subscriptions
}

// deafFrom returns the time from which messages may have been missed.
func (c *conn) deafFrom() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pongs.DeafFrom(liveness.Suspended() - c.suspendedBefore)
}

func (c *conn) roundTrip() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pongs.RTT
}

// describe sets the fields of s that depend on the transport.
func (c *conn) describe(s *connection.Status) {
	s.TCP = liveness.TCPInfo(c.Conn, c.Activity)
	s.LastHeard, s.Unconfirmed = c.Activity.LastHeard(), c.unconfirmed()
	c.mu.Lock()
	defer c.mu.Unlock()
	s.RTT, s.Promise, s.Evidence = c.pongs.RTT, c.promise, c.evidence
	if len(c.pings) > 0 {
		s.PongAge = time.Since(c.pings[0].sent)
	}
}
