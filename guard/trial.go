package guard

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard/internal/transport"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

// maxTrialClose, plus a round trip, limits the wait until a server has closed the connection of a
// trial login.
const maxTrialClose = 250 * time.Millisecond

// trialLogin finds out whether nats.go could log in at a server.
type trialLogin struct {
	// Fixed after construction.
	guard    *guard
	dial     dialFunc
	target   search.Attempt
	rtt      time.Duration
	onAnswer func() // called when the server's first data arrives

	hasAnswer, isServerFull atomic.Bool
}

// run logs in and closes the connection. It waits until the server has closed it, too, because the
// connection counts for max_connections until then.
func (l *trialLogin) run(ctx context.Context) (*candidate, error) {
	socket, err := l.dial(ctx, "tcp", l.target.Address)
	if err != nil {
		return nil, err
	}
	l.target.Connected()
	defer socket.Close()
	stopClosing := context.AfterFunc(ctx, func() { socket.Close() })
	defer stopClosing()
	c := &trialConn{login: l}
	c.Socket = liveness.Socket{Conn: socket, Activity: liveness.NewActivity(time.Now())}
	o := l.guard.reconnectOptions(l.target.Target)
	o.CustomDialer = c
	o.Timeout = lines.MaxSearch
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // the default prints
	nc, err := o.Connect()
	if err != nil {
		c.awaitClose(ctx, 0)
		if l.isServerFull.Load() {
			err = nats.ErrMaxConnectionsExceeded
		}
		return nil, cmp.Or(ctx.Err(), err)
	}
	id := liveness.ServerID{Address: addressOf(socket), ID: nc.ConnectedServerId()}
	nc.Close()
	c.awaitClose(ctx, l.rtt+maxTrialClose)
	return &candidate{Target: l.target.Target, id: id, answered: time.Now()}, nil
}

// trialConn is the transport of a trial login, and the nats.CustomDialer that returns it.
type trialConn struct {
	liveness.Socket
	login *trialLogin

	closeOnce sync.Once
	drain     func(context.Context) // set by Close
}

// Dial returns c.
func (c *trialConn) Dial(_, _ string) (net.Conn, error) { return c, nil }

// SkipTLSHandshake returns the result of the program's own dialer.
func (c *trialConn) SkipTLSHandshake() bool { return c.login.guard.hooks.dialerDoesTLS() }

// Read records whether the server answers.
func (c *trialConn) Read(b []byte) (int, error) {
	n, err := c.Socket.Read(b)
	if n > 0 && !c.login.hasAnswer.Load() {
		c.login.hasAnswer.Store(true)
		c.login.onAnswer()
	}
	if transport.HasLimitError(b[:n]) {
		c.login.isServerFull.Store(true)
	}
	return n, err
}

// Close closes only the direction to the server.
func (c *trialConn) Close() error {
	c.closeOnce.Do(func() { c.drain = liveness.HalfClose(c.Conn, c.Activity) })
	return nil
}

// awaitClose closes the socket when the server has done so, or after timeout.
func (c *trialConn) awaitClose(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c.Close()
	c.drain(ctx)
}
