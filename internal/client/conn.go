package client

import (
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// conn is one network connection, from the dial until it is lost or closed. A Client uses one at a time. Another one
// may be open: see secondLine.
type conn struct {
	// Fixed after construction.
	client  *Client
	nc      net.Conn // only for its state and Close; stream reads and writes
	server  server
	address string // the address that was dialled
	signals
	suspendedAtStart time.Duration // Config.suspended when the connection began
	closed           chan struct{} // closed by close
	wg               sync.WaitGroup

	closeOnce sync.Once
	loss      *connection.Loss // why the connection ended; set before closed is closed

	*liveness.Activity // atomic
	connFlags          // atomic
	serverInfo         // set by the handshake before the reader starts
	reading            // owned by the handshake, then by the reader
	writing            // owned by the writer; the supervisor reads it after the writer has ended
	lockedState        // guarded by client.mu
}

// signals wake goroutines of a connection, or the supervisor.
type signals struct {
	wake   chan struct{}         // has a value when the idle writer must check the queues
	health chan *connection.Loss // has the reason when the connection is stale, or nil when it is alive again
}

// connFlags has atomic fields that the connection's goroutines share. Those for the watcher are in liveness.Activity.
type connFlags struct {
	noSubs     atomic.Bool                     // the connection has no subscriptions yet: drop messages
	isPaced    atomic.Bool                     // it is a second line that only brings copies: see pacedSocket
	inLameDuck atomic.Bool                     // the server is in lame duck mode
	stale      atomic.Pointer[connection.Loss] // why the connection is stale, or nil

	probeAnswers atomic.Pointer[chan []byte] // gets the answer to a jetStreamProbe; nil before the first one
}

// lockedState has the fields of a connection that client.mu guards.
type lockedState struct {
	control      controlQueue      // operations to send before messages
	tracker      pongTracker       // which messages the server has confirmed
	unconfirmed  unconfirmedChunks // the messages that the server has not confirmed
	peerHeardAt  time.Time         // when the broker last received data on the previous connection, zero if unknown
	notAllowed   []error           // subscriptions that the server refused before the connection came into use
	overLimit    int               // SUBs refused since the last PONG because of the limit on subscriptions
	writer       writerState       // what the writer does at the moment
	replies      outQueue          // messages that only this connection sends: see Reply
	leaving      *connection.Loss  // if set, send no more messages, and close with this loss when all are confirmed
	leftAt       time.Time         // when leaving was set
	isPaused     bool              // send no messages for now: see prepareGroups
	isDelayed    bool              // the same, until all servers know that the client has left its queue groups elsewhere
	wakeOnPong   bool              // the supervisor waits for a PONG
	lenientUntil time.Time         // until then, ignore unanswered PINGs: the connection was stale a moment ago
	staleFrom    time.Time         // deafFrom when the connection last became stale
	echoDue      time.Time         // when the next echo probe is due
	unheard      *connection.Loss  // set if the server reports that it does not receive our data; for the watcher

	refusedSubs map[subName]*connection.PermissionError // of a second line, until applyRefusals
}

func newConn(cl *Client, nc net.Conn, s server) *conn {
	c := &conn{
		client: cl, nc: nc, server: s,
		signals: signals{
			wake: make(chan struct{}, 1), health: make(chan *connection.Loss, 1),
		},
		Activity:         liveness.NewActivity(cl.base),
		suspendedAtStart: cl.cfg.suspended(),
		closed:           make(chan struct{}),
	}
	c.unconfirmed.limit = cl.cfg.KeepUnconfirmed
	c.stream = c.socket()
	c.tls, _ = nc.(*tls.Conn) // Config.Dial may return a TLS connection
	liveness.LimitSendBuffer(nc, c.Activity)
	c.tracker.path = liveness.NewPath(nc, c.Activity)
	c.in.init()
	return c
}

// socket returns nc with the layers that are below TLS.
func (c *conn) socket() *liveness.Socket {
	nc := c.nc
	if _, isTCP := nc.(*net.TCPConn); isTCP {
		nc = &pacedSocket{Conn: nc, isOn: &c.isPaced}
	}
	return &liveness.Socket{Conn: nc, Activity: c.Activity}
}

// deafFrom returns the time from which messages may have been missed. mu is held, or the connection has ended.
func (c *conn) deafFrom() time.Time {
	return c.tracker.pongs.DeafFrom(c.client.cfg.suspended() - c.suspendedAtStart)
}

// close closes the connection. Only the first call counts, and its loss is the reason. A Read or Write in progress
// returns an error.
func (c *conn) close(loss *connection.Loss) { c.end(loss, false) }

// abandon closes a stale connection. If its server is only paused, it can still read the unconfirmed messages later. That
// must not happen if the client or the program sends them again.
func (c *conn) abandon(loss *connection.Loss) {
	cl := c.client
	cl.mu.Lock()
	hasOnlyCopy := c.tracker.unconfirmed().Messages > 0 && cl.cfg.KeepUnconfirmed == 0
	cl.mu.Unlock()
	c.end(loss, hasOnlyCopy && liveness.MayBePaused(loss.Cause))
}

func (c *conn) end(loss *connection.Loss, halfClose bool) {
	c.closeOnce.Do(func() {
		c.completeLoss(loss)
		c.loss = loss
		close(c.closed)
		signal(c.client.wake) // it may be the second line
		if halfClose {
			drain := liveness.HalfClose(c.nc)
			// Owned by the Client. Ends at the latest when Close cancels ctx; finishClosing waits for it.
			c.client.halfClosed.Go(func() { drain(c.client.ctx) })
		}
		// The socket is closed first: if Config.Dial returned a TLS connection, its Close sends an alert, and could
		// block because the socket is full. Errors do not matter here.
		liveness.Below(c.nc).Close()
		c.nc.Close()
	})
}

// completeLoss fills in the fields of a loss that are known from the connection, unless that was done before.
func (c *conn) completeLoss(loss *connection.Loss) {
	if loss.Server != "" {
		return
	}
	loss.Server = c.server.String()
	if loss.At.IsZero() {
		loss.At = time.Now()
	}
	if loss.Evidence.LastHeard.IsZero() {
		loss.Evidence.LastHeard = c.LastHeard()
		loss.Evidence.Silence = loss.At.Sub(loss.Evidence.LastHeard)
	}
}

// fail closes the connection because of a network error.
func (c *conn) fail(err error) {
	loss := &connection.Loss{Cause: connection.CauseOfError(err), Err: err}
	if loss.Cause == connection.CauseTLS {
		loss.Err = &connection.TLSError{Err: err}
	}
	c.close(loss)
}

// isClosed reports whether close was called.
func (c *conn) isClosed() bool {
	select {
	case <-c.closed:
		return true
	default:
		return false
	}
}

// dismiss closes a connection that is not needed. c may be nil.
func (c *conn) dismiss() {
	if c == nil {
		return
	}
	c.close(&connection.Loss{Cause: connection.CauseUser, Err: errDismissed})
	c.wg.Wait()
}

var errDismissed = fmt.Errorf("not needed: %w", connection.ErrClosed)
