package guard

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/lines"
	"vigil/internal/client/search"
)

// extraSearch is the guard's part of the search for a second server.
type extraSearch struct {
	own           *conn
	server        lines.Server // of own
	failedAddress string       // it is tried last
}

func (s extraSearch) prepare(r search.Request) *search.Search[*extraConn] {
	timing := search.Timing{Backoff: search.Backoff{Base: search.DefaultBase}, LinkTime: loginRoundTrips * s.own.idleRTT()}
	return search.New(context.Background(), r, search.Host[*extraConn]{Timing: timing, Targets: s.targets, Try: s.try, Discard: (*extraConn).close})
}

// targets includes the address in use: it may be that of a load balancer.
func (s extraSearch) targets(ctx context.Context) []search.Target {
	var good, failed []search.Target
	for _, t := range s.own.guard.targets(ctx, s.own) {
		if eventName(t.Address) == s.failedAddress {
			failed = append(failed, t)
		} else {
			good = append(good, t)
		}
	}
	return append(good, failed...)
}

func (s extraSearch) try(ctx context.Context, a search.Attempt) (*extraConn, *search.Failure) {
	g, began := s.own.guard, time.Now()
	x, wasAnswered, err := g.connectExtra(ctx, a)
	switch {
	case err == nil && x.server.CanReplace(s.server, false):
		return x, nil
	case err == nil:
		x.close()
		return nil, &search.Failure{Outcome: search.Unsuitable}
	case !wasAnswered && g.hooks.dialer != nil && time.Since(began) > search.ParallelDelay:
		// The program's dialer runs one call at a time. So this attempt could have delayed nats.go's next connection, and
		// gets the long waits of an expensive one.
		return nil, &search.Failure{Outcome: search.Unfinished, Err: err}
	}
	return nil, failureOf(searchError(a.Target, err), wasAnswered)
}

// searchError returns the error of an attempt for events and the status.
func searchError(t search.Target, err error) error {
	var withURL *url.Error
	if errors.As(err, &withURL) { // the URL may have a password or a token
		err = withURL.Err
	}
	return fmt.Errorf("%s: %w", t.Address, err)
}

// connectExtra logs in at a server. wasAnswered is true if the server has sent data.
func (g *guard) connectExtra(attempt context.Context, a search.Attempt) (x *extraConn, wasAnswered bool, err error) {
	t := a.Target
	ctx, cut := context.WithCancel(context.Background())
	defer context.AfterFunc(attempt, cut)()
	x = &extraConn{cut: cut, dropped: make(chan struct{})}
	o := g.loginOptions(t)
	o.CustomDialer, o.InProcessServer = &loginDialer{guard: g, ctx: ctx, address: t.Address, connected: a.Connected}, nil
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
		cut()
		return nil, x.transport != nil && x.transport.Activity.Received.Load() > 0, err
	}
	x.server.ID, x.server.Cluster, x.name = x.nc.ConnectedServerId(), x.nc.ConnectedClusterName(), t.URL.String()
	markAsSecond(x.nc)
	x.replies = newReplyRoute(x.nc)
	return x, true, nil
}
