package guard

import (
	"context"
	"net"
	"net/url"
	"time"

	"vigil/guard/internal/transport"
	"vigil/internal/client/lines"
	"vigil/internal/client/search"
)

// recheck is an attempt to reach the server of a stale transport once more, before the guard leaves
// it.
type recheck struct {
	guard      *guard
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
		target:     search.Target{URL: u, Address: addressOf(c.Conn)},
		dial:       g.dialForSearch,
		needsLogin: g.clientSpeaksFirst(u),
	}
	if g.hooks.dialer != nil {
		r.dial = dialDirectly(c.Conn, r.needsLogin)
	}
	if r.dial == nil {
		return recheck{}
	}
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
	// Bind to the old local address. If the program's dialer has a network of its own, the bind
	// fails, and no packet is sent.
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: local.IP, Zone: local.Zone}}
	return d.DialContext
}

// run carries out lines.Recheck.
func (r recheck) run(a lines.Action) {
	ctx, cancel := context.WithDeadline(context.Background(), a.At)
	defer cancel()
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
