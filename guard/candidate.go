package guard

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"strings"
	"time"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

// candidate is the server that nats.go must connect to next. Most often a loginSearch has found it,
// while the connection in use was stale.
type candidate struct {
	search.Target // the address is empty if only the URL is chosen

	// Zero unless the guard has tried the server.
	id       liveness.ServerID
	answered time.Time
	conn     net.Conn // nil if it is closed already
	info     []byte   // what the server has sent on conn

	isChosen bool // the guard has made nats.go dial it now
}

func (c *candidate) close() {
	if c.conn != nil {
		c.conn.Close()
	}
}

// awaitInfo connects to a server and waits for its INFO, until ctx ends. nats.go can log in on that
// connection.
func awaitInfo(ctx context.Context, dial dialFunc, t search.Attempt) (*candidate, error) {
	nc, err := dial(ctx, "tcp", t.Address)
	if err != nil {
		return nil, err
	}
	t.Connected()
	stopClosing := context.AfterFunc(ctx, func() { nc.Close() })
	data, info, err := search.ReadInfo(nc)
	isOpen := stopClosing()
	if !isOpen && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		nc.Close()
		return nil, cmp.Or(ctx.Err(), err) // after the end of ctx, err only says "closed"
	}
	id := liveness.ServerID{Address: addressOf(nc), ID: info.ID}
	return &candidate{Target: t.Target, id: id, answered: time.Now(), conn: nc, info: data}, nil
}

// addressOf returns the address of the server at the other end of nc.
func addressOf(nc net.Conn) string {
	if a := nc.RemoteAddr(); a != nil {
		return a.String()
	}
	return ""
}

// clientSpeaksFirst reports whether the client must start a TLS or WebSocket handshake before the
// server sends its INFO. nats.go does this handshake itself. So the guard cannot read the INFO and
// then pass the connection on.
func (g *guard) clientSpeaksFirst(u *url.URL) bool {
	o := &g.client.Conn().Opts
	if strings.HasPrefix(u.Scheme, "ws") {
		return true
	}
	return o.Secure && o.TLSHandshakeFirst && !g.hooks.dialerDoesTLS()
}

// setCandidateLocked makes nats.go dial this server next, without a delay. With nil, nats.go
// chooses the server.
func (g *guard) setCandidateLocked(next *candidate) {
	if g.candidate != nil {
		// Owned by the guard. Ends with Close, which may block if the program's dialer has made the
		// connection.
		go g.candidate.close()
	}
	g.candidate = next
}

// takeCandidate is called when nats.go dials address. It returns the address to use, which may be
// another one of the same host name. The result has a connection if the guard has made one that can
// still be used.
func (g *guard) takeCandidate(address string) candidate {
	g.mu.Lock()
	next := g.candidate
	g.candidate = nil
	g.mu.Unlock()
	fresh := candidate{Target: search.Target{Address: address}}
	if next == nil {
		return fresh
	}
	isDialled := next.isChosen
	if !natsprivate.CanChooseServer {
		isDialled = address == next.Address
	}
	if isDialled && time.Since(next.answered) < lines.ProbeLife {
		return *next
	}
	next.close()
	if isDialled && next.Address != "" {
		fresh.Address = next.Address
	}
	return fresh
}
