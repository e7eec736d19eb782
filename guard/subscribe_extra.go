package guard

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/standby"
	"vigil/internal/wait"
)

const (
	// The wait after a round of attempts doubles from firstSearchWait to lastSearchWait.
	firstSearchWait, lastSearchWait = 250 * time.Millisecond, 4 * time.Second
	// replyWait is how long an extra connection that is not needed any more stays open for replies.
	replyWait = 5 * time.Second
)

// serverFacts describes the server of a connection. id is empty while it is not known.
type serverFacts struct{ id, cluster, name string }

func (g *guard) serverInUse() serverFacts {
	g.mu.Lock()
	defer g.mu.Unlock()
	return serverFacts{g.known.id, g.known.cluster, g.current.Server}
}

// extraConn is the connection to a second server. It has a guard of its own, and never reconnects.
type extraConn struct {
	// Fixed after construction.
	serverFacts
	nc        *nats.Conn
	transport *conn
	cut       context.CancelFunc // closes the socket

	// Owned by the merger.
	hasReplies  bool      // the program may have messages whose replies use nc
	sharedSince time.Time // since when canPairWith is false for the program's server, or zero
}

// canPairWith reports whether x may be another server of the same cluster.
func (x *extraConn) canPairWith(own serverFacts) bool {
	return own.id == "" || own.id != x.id && own.cluster == x.cluster
}

// close sends the buffered replies, if that takes less than a second.
func (x *extraConn) close() {
	timeout := time.AfterFunc(time.Second, x.cut)
	x.nc.Close()
	timeout.Stop()
	x.cut()
}

// extraSearch is the merger's state for the search of a second server.
type extraSearch struct {
	isRunning   bool
	lostAddress string    // conn.address of the last line that has failed; it is tried late
	notBefore   time.Time // a server that closes each connection at once must not cause a busy loop
}

// startSearch looks for a server that is not own, unless a search is running.
func (m *merger) startSearch(own serverFacts) {
	if m.search.isRunning {
		return
	}
	m.search.isRunning = true
	search, transport := m.search, m.lines[ownSide].conn
	// Owned by the merger. Ends with it, when the program's transport has ended, or when a server is found.
	go func() {
		x := m.findExtra(own, transport, search)
		adopt := func() {
			m.search.isRunning, m.search.notBefore = false, time.Now().Add(firstSearchWait)
			if x != nil {
				m.extra, m.lines[extraSide] = x, line{conn: x.transport}
				m.guard.secondLines.Add(1)
			}
			m.compareSoon()
		}
		if wasAdopted := m.do(adopt); !wasAdopted && x != nil {
			x.close()
		}
	}()
}

// findExtra returns a connection to another server of the cluster, or nil if transport or the merger ends first.
func (m *merger) findExtra(own serverFacts, transport *conn, search extraSearch) *extraConn {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	// Owned by the search. Ends with it.
	go func() {
		select {
		case <-transport.ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	pause := time.Until(search.notBefore)
	for round := 0; wait.For(ctx, max(pause, 0)) == nil && ctx.Err() == nil; round++ {
		// The address in use comes last, but is tried: it may be that of a load balancer.
		targets := m.guard.targets(ctx, transport)
		if i := slices.IndexFunc(targets, func(t standby.Target) bool { return eventName(t.Address) == search.lostAddress }); i >= 0 {
			lost := targets[i]
			targets = append(slices.Delete(targets, i, i+1), lost)
		}
		for _, t := range targets {
			x, err := m.connectExtra(ctx, t, round == 0)
			if err != nil {
				continue
			}
			if x.canPairWith(own) {
				return x
			}
			x.close()
		}
		pause = min(firstSearchWait<<min(round, 8), lastSearchWait)
		pause += rand.N(pause / 4)
	}
	return nil
}

// connectExtra logs in at a server. If isHurried is true, a silent address does not delay the others for long.
func (m *merger) connectExtra(search context.Context, t standby.Target, isHurried bool) (*extraConn, error) {
	g := m.guard
	if err := search.Err(); err != nil {
		return nil, err
	}
	ctx, cut := context.WithCancel(context.Background())
	defer context.AfterFunc(search, cut)()
	if isHurried {
		defer time.AfterFunc(standby.FirstTimeout+loginRoundTrips*g.latestConn().idleRTT(), cut).Stop()
	}
	x := &extraConn{cut: cut}
	o := g.loginOptions(t)
	o.CustomDialer, o.InProcessServer = &loginDialer{guard: g, ctx: ctx, address: t.Address}, nil
	o.AsyncErrorCB = func(nc *nats.Conn, _ *nats.Subscription, err error) { m.do(func() { m.handleExtraError(nc, err) }) }
	watcher, err := newGuard(Config{Heartbeat: g.cfg.Heartbeat})
	if err == nil {
		watcher.parent, watcher.eventsUnused = g, false
		err = watcher.hook(&o)
	}
	if err == nil {
		x.nc, err = o.Connect()
	}
	if err != nil {
		cut()
		return nil, err
	}
	x.transport = watcher.latestConn()
	x.serverFacts = serverFacts{x.nc.ConnectedServerId(), x.nc.ConnectedClusterName(), t.URL.String()}
	return x, nil
}

// dropExtra ends the extra connection. The program's connection is the main line of all subscriptions afterwards.
func (m *merger) dropExtra() {
	x := m.extra
	if x == nil {
		return
	}
	for _, s := range m.active() {
		m.endLine(s, extraSide)
		m.unsubscribeExtra(s)
	}
	for _, s := range m.subs {
		m.replyVia(s, ownSide)
	}
	mayHaveReplies := x.hasReplies && !m.lines[extraSide].isDown
	m.extra, m.lines[extraSide] = nil, line{}
	m.compareSoon()
	// Owned by the guard. Ends after replyWait and a second, or sooner with the program's connection.
	go func() {
		if mayHaveReplies {
			select {
			case <-time.After(replyWait):
			case <-m.guard.closed:
			}
		}
		x.close()
	}()
}

// subscribeExtra subscribes on the extra connection.
func (m *merger) subscribeExtra(s *mergedSub) {
	x := m.extra
	s.at[extraSide].isRequested = true
	s.requests++
	request := s.requests
	m.subscribing.Add(1)
	// Owned by the merger. Ends when no write holds the lock of the extra connection.
	go func() {
		sub, err := x.nc.ChanSubscribe(s.subject, m.input)
		isWanted := false
		m.do(func() {
			at := &s.at[extraSide]
			isWanted = err == nil && s.requests == request
			if isWanted {
				at.sub, at.sentAt, m.bySource[sub] = sub, time.Now(), s
			}
			m.subscribed()
		})
		if err == nil && !isWanted {
			_ = sub.Unsubscribe() // the connection may be closed
		}
	}()
}

// unsubscribeExtra ends s on the extra connection. Its later messages are ignored.
func (m *merger) unsubscribeExtra(s *mergedSub) {
	sub := s.at[extraSide].sub
	s.at[extraSide] = source{}
	s.requests++
	if sub != nil {
		delete(m.bySource, sub)
		// Owned by the merger. Ends when no write holds the lock of the extra connection.
		go func() { _ = sub.Unsubscribe() }()
	}
}

// handleExtraError marks the subscriptions that the second server has refused. The program's connection still has them.
func (m *merger) handleExtraError(nc *nats.Conn, err error) {
	if m.extra == nil || m.extra.nc != nc {
		return
	}
	for _, s := range m.active() {
		isDenied := strings.Contains(err.Error(), "Subscription to "+strconv.Quote(s.subject))
		// This error does not name the subscription. It arrives long before a new one is in step.
		mayBeOverLimit := errors.Is(err, nats.ErrMaxSubscriptionsExceeded) && s.main == ownSide && !s.merge.Standing().InStep
		if s.at[extraSide].isRequested && (isDenied || mayBeOverLimit) {
			m.endLine(s, extraSide)
			m.unsubscribeExtra(s)
			m.replyVia(s, ownSide)
			s.at[extraSide] = source{isRequested: true, refusal: err}
		}
	}
	m.compareSoon()
}

// yieldSecondLine closes the extra connection, because the program's connection needs its place at the servers. It
// reports whether there was one. The caller must not hold mu.
func (g *guard) yieldSecondLine() (hadOne bool) {
	if m := g.merger.Load(); m != nil {
		m.do(func() {
			hadOne = m.extra != nil
			m.dropExtra()
		})
	}
	return hadOne
}
