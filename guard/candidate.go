package guard

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"strings"
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/standby"
)

// candidate is the server that nats.go must connect to next. Most often a loginSearch has found it, while the
// connection in use was stale.
type candidate struct {
	standby.Candidate      // without a connection if the guard has not tried the server; the address may be empty then
	chosen            bool // the guard has made nats.go dial now: see choice.go
}

// awaitInfo connects to a server and waits for its INFO, until ctx ends. nats.go can log in on that connection.
func (g *guard) awaitInfo(ctx context.Context, t standby.Target) (*standby.Candidate, error) {
	nc, err := g.open(ctx, "tcp", t.Address, searchDialTimeout)
	if err != nil {
		return nil, err
	}
	stopClosing := context.AfterFunc(ctx, func() { nc.Close() })
	data, info, err := standby.ReadInfo(nc)
	if !stopClosing() && err == nil { // ctx has ended, and nc was closed
		err = ctx.Err()
	}
	if err != nil {
		nc.Close()
		return nil, cmp.Or(ctx.Err(), err) // prefer the error of ctx: if ctx has ended, err only reports the closed connection
	}
	return &standby.Candidate{Target: t, ID: liveness.ServerID{Address: addressOf(nc), ID: info.ID}, Answered: time.Now(), Conn: nc, Info: data}, nil
}

// searchDialTimeout keeps the program's timeout for a TCP connect. In a search, a silent address does not delay the others.
func searchDialTimeout(_ string, timeout time.Duration) time.Duration { return timeout }

// addressOf returns the address of the server at the other end of nc.
func addressOf(nc net.Conn) string {
	if a := nc.RemoteAddr(); a != nil {
		return a.String()
	}
	return ""
}

// clientSpeaksFirst reports whether the client must start a TLS or WebSocket handshake before the server sends its
// INFO. nats.go does this handshake itself. So the guard cannot read the INFO and then pass the connection on.
func (g *guard) clientSpeaksFirst(u *url.URL) bool {
	o := &g.nc.Opts
	if strings.HasPrefix(u.Scheme, "ws") {
		return true
	}
	return o.Secure && o.TLSHandshakeFirst && !(&dialer{g}).SkipTLSHandshake()
}

// setNextServer makes nats.go dial this server next, without a delay. With nil, nats.go chooses the server.
func (g *guard) setNextServer(next *standby.Candidate) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.nextServer != nil {
		g.nextServer.Close()
	}
	g.nextServer = nil
	if next != nil {
		g.nextServer = &candidate{Candidate: *next}
	}
}

// takeCandidate is called when nats.go dials address. It returns the address to use, which may be another one of the same
// host name. The result has a connection if the guard has made one that can still be used.
func (g *guard) takeCandidate(address string) standby.Candidate {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := g.nextServer
	g.nextServer = nil
	if next != nil {
		dialsIt := next.chosen
		if !canChooseServer {
			dialsIt = address == next.Address
		}
		if dialsIt && next.IsFresh(time.Now()) {
			return next.Candidate
		}
		next.Close()
		if dialsIt {
			address = cmp.Or(next.Address, address)
		}
	}
	return standby.Candidate{Target: standby.Target{Address: address}}
}
