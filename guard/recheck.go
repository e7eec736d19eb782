package guard

import (
	"context"
	"net"
	"net/url"
	"time"

	"vigil/guard/internal/transport"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
	"vigil/internal/failover"
)

// recheck is an attempt to reach the server of a stale transport once more, before the guard leaves
// it.
type recheck struct {
	guard      *guard
	oldDone    <-chan struct{} // closed when the stale transport has ended
	target     search.Target
	dial       dialFunc
	needsLogin bool          // the INFO comes after a handshake that only nats.go can do
	wait       time.Duration // for lines.Facts.RecheckWait; 0 if the server cannot be tried
}

// recheckOfLocked returns the recheck for c, whose server nats.go has used last.
func (g *guard) recheckOfLocked(c *transport.Conn) recheck {
	u, err := url.Parse(g.known.inUse)
	if err != nil || c.Address() == inProcess {
		return recheck{}
	}
	r := recheck{
		guard:      g,
		oldDone:    c.Done(),
		target:     search.Target{URL: u, Address: addressOf(c.Conn)},
		dial:       g.dialForSearch,
		needsLogin: g.clientSpeaksFirst(u),
	}
	if g.hooks.dialer != nil {
		r.dial = dialDirectly(c.Conn, r.needsLogin)
	}
	if r.dial == nil && liveness.NeedsDials(c.Conn, c.Activity) { // TCP's handshake shows a pause
		r.needsLogin = false
		r.dial = dialDirectly(c.Conn, r.needsLogin)
	}
	if r.dial == nil {
		return recheck{}
	}
	r.dial = recordingFor(c, r.dial)
	rtt := c.IdleRTT()
	if r.needsLogin {
		rtt *= 2 // a login has twice the round trips of an INFO
	}
	r.wait = lines.RecheckWait(rtt)
	return r
}

// dialDirectly returns a dialFunc for the peer of old, which the program's own dialer has made.
// That dialer cannot be used: its call cannot be cancelled, and nats.go's next dial would have to
// wait for it.
//
// The result is nil if old is no TCP connection. It is also nil for a login if the dialer has
// wrapped the socket, because the wrapper may encrypt it.
func dialDirectly(old net.Conn, needsLogin bool) dialFunc {
	local, isTCP := old.LocalAddr().(*net.TCPAddr)
	_, isBare := old.(*net.TCPConn)
	if !isTCP || local == nil || local.Port == 0 {
		return nil
	}
	if needsLogin && !isBare {
		return nil
	}
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		return failover.DialPeer(ctx, old)
	}
}

// recordingFor returns a dialFunc that records when the host of old accepts a connection.
func recordingFor(old *transport.Conn, dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := dial(ctx, network, address)
		if err == nil {
			old.Activity.Dials.Record(old.Conn, nc)
		}
		return nc, err
	}
}

// run carries out lines.Recheck.
func (r recheck) run(a lines.Action) {
	ctx, cancel := context.WithDeadline(context.Background(), a.At)
	defer cancel()
	// Owned by this call. Ends with ctx.
	go func() {
		select {
		case <-r.oldDone:
			cancel()
		case <-ctx.Done():
		}
	}()
	again, err := r.connect(ctx)
	if err != nil {
		return
	}
	again.close()
	server := lines.Server{ServerID: again.id}
	r.guard.step(lines.Event{Kind: lines.Rechecked, Loss: a.Loss, Server: server})
}

func (r recheck) connect(ctx context.Context) (*candidate, error) {
	attempt := search.Attempt{Target: r.target, Connected: func() {}}
	if !r.needsLogin {
		return awaitInfo(ctx, r.dial, attempt)
	}
	trial := trialLogin{guard: r.guard, dial: r.dial, target: attempt, onAnswer: func() {}}
	return trial.run(ctx)
}
