package guard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/liveness"
	"vigil/internal/client/standby"
)

// extraSearch is the merger's state for the search of a second server. A round tries each address that is due.
type extraSearch struct {
	cancel      context.CancelFunc // ends the running round; nil without one
	rounds      int                // without success
	notBefore   time.Time          // for the next round
	backoff     searchBackoff      // owned by the running round
	err         error              // why the last round has failed, or nil
	ownName     string             // the server_name of the program's server; empty before the first round
	lostAddress string             // conn.address of the last line that has failed; it is tried late
}

// reset ends the running round, and forgets all failures.
func (s *extraSearch) reset() {
	if s.cancel != nil {
		s.cancel()
	}
	*s = extraSearch{lostAddress: s.lostAddress}
}

// startSearch starts a round to find a server that is not own, if one is due.
func (m *merger) startSearch(own serverFacts, now time.Time) {
	if m.search.cancel != nil || now.Before(m.search.notBefore) {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	search, transport := m.search, m.lines[ownSide].conn
	m.search.cancel = cancel
	// Owned by the round. Ends with it.
	go func() {
		select {
		case <-transport.ended: // ownDialled resets the search
			cancel()
		case <-ctx.Done():
		}
	}()
	// Owned by the merger. Ends after one round, or with ctx.
	go func() {
		defer cancel()
		x, isWanted := m.findExtra(ctx, own, transport, &search), false
		m.do(func() {
			isWanted = ctx.Err() == nil
			if isWanted {
				m.endRound(search, x)
			}
		})
		if x != nil && !isWanted {
			x.close()
		}
	}()
}

// endRound stores the result of a round. x is nil if it has failed.
func (m *merger) endRound(search extraSearch, x *extraConn) {
	pause := firstSearchWait // a server that closes each connection at once must not cause a busy loop
	if x != nil {
		search.reset()
		m.adoptExtra(x)
	} else {
		pause = doubled(firstSearchWait, search.rounds, lastSearchWait)
		search.rounds, search.err = search.rounds+1, search.backoff.reason()
	}
	search.notBefore = time.Now().Add(pause + rand.N(pause/4))
	m.search = search
	m.compareSoon()
}

// findExtra runs one round, without the merger's lock. It returns a connection to another server of the cluster, or nil.
func (m *merger) findExtra(ctx context.Context, own serverFacts, transport *conn, search *extraSearch) *extraConn {
	search.ownName = m.nc.ConnectedServerName()
	if !liveness.MayHaveSecond(own.cluster, search.ownName, own.addresses) {
		return nil
	}
	search.backoff.setServers(m.nc.Servers())
	// The address in use comes last, but is tried: it may be that of a load balancer.
	targets := m.guard.targets(ctx, transport)
	if i := slices.IndexFunc(targets, func(t standby.Target) bool { return eventName(t.Address) == search.lostAddress }); i >= 0 {
		lost := targets[i]
		targets = append(slices.Delete(targets, i, i+1), lost)
	}
	for _, t := range targets {
		if !search.backoff.isDue(t.Address, time.Now()) {
			continue
		}
		x, wasAnswered, err := m.connectExtra(ctx, t, search.rounds == 0)
		switch {
		case err != nil:
			err = searchError(t, err)
		case x.canPairWith(own):
			return x
		default:
			x.close()
		}
		search.backoff.add(t.Address, err, wasAnswered, time.Now())
	}
	return nil
}

// searchError returns the error of an attempt for events and the status.
func searchError(t standby.Target, err error) error {
	var withURL *url.Error
	if errors.As(err, &withURL) { // the URL may have a password or a token
		err = withURL.Err
	}
	return fmt.Errorf("%s: %w", t.Address, err)
}

// connectExtra logs in at a server. If isHurried is true, a silent address does not delay the others for long.
// wasAnswered is true if the server has sent data in time. connectExtra runs without the merger's lock.
func (m *merger) connectExtra(search context.Context, t standby.Target, isHurried bool) (x *extraConn, wasAnswered bool, err error) {
	g := m.guard
	if err := search.Err(); err != nil {
		return nil, false, err
	}
	ctx, cut := context.WithCancel(context.Background())
	defer context.AfterFunc(search, cut)()
	if isHurried {
		defer time.AfterFunc(standby.FirstTimeout+loginRoundTrips*g.latestConn().idleRTT(), cut).Stop()
	}
	x = &extraConn{cut: cut, dropped: make(chan struct{})}
	o := g.loginOptions(t)
	o.CustomDialer, o.InProcessServer = &loginDialer{guard: g, ctx: ctx, address: t.Address}, nil
	o.AsyncErrorCB = func(nc *nats.Conn, _ *nats.Subscription, err error) { g.onRefusal(nc, err) }
	watcher, err := newGuard(Config{Heartbeat: g.cfg.Heartbeat})
	if err == nil {
		watcher.parent, watcher.eventsUnused = g, false
		err = watcher.hook(&o)
	}
	if err == nil {
		x.nc, err = o.Connect()
		x.transport = watcher.latestConn()
	}
	if err != nil {
		defer cut()
		if ctx.Err() != nil { // err only reports the closed socket
			return nil, false, nats.ErrTimeout
		}
		return nil, x.transport != nil && x.transport.Activity.Received.Load() > 0, err
	}
	x.serverFacts = serverFacts{id: x.nc.ConnectedServerId(), cluster: x.nc.ConnectedClusterName(), name: t.URL.String()}
	x.replies = newReplyRoute(x.nc)
	return x, true, nil
}
