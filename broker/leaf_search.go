package broker

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/failover"
)

// hubSearch looks for a server that answers while the hub is stale. It does not log in, because two connections to the
// same cluster would be a loop. Without TCP_INFO, its dials also show whether the old hub is paused.
type hubSearch struct {
	// Fixed after construction.
	old    *leafConn
	ctx    context.Context
	cancel context.CancelFunc
	found  chan *leafHandshake // connections with an INFO

	running    sync.WaitGroup            // stop ends these goroutines, and waits for them
	acceptedAt atomic.Pointer[time.Time] // when the old hub's host has last accepted a connection

	// Owned by the watcher.
	dials *failover.Dials // nil unless startAtOldHub has started the search
}

// hubAttempt is the result of one dial of a search.
type hubAttempt int

const (
	hubUnreachable hubAttempt = iota
	hubSilent                 // the host has accepted the connection, but no INFO has followed
	hubAnswered
)

func (lc *leafConn) newHubSearch() *hubSearch {
	ctx, cancel := context.WithCancel(lc.leaves.lifetime)
	return &hubSearch{old: lc, ctx: ctx, cancel: cancel, found: make(chan *leafHandshake)}
}

func (h *hubSearch) stop() {
	h.cancel()
	h.running.Wait()
}

// start starts the search, unless startAtOldHub has done that.
func (h *hubSearch) start() {
	if h.dials == nil {
		h.running.Go(func() { h.findHub(nil) })
	}
}

// startAtOldHub starts the search, and reports whether the old hub's host accepts a connection. That dial would be the last
// of the first round. It runs at the same time as the others, so that a dead host does not delay them.
func (h *hubSearch) startAtOldHub() (isAccepted bool) {
	early := make(chan hubAttempt, 1)
	h.dials = new(failover.Dials)
	h.running.Go(func() { h.findHub(early) })

	now := time.Now()
	rtt := min(h.old.raw.path.get().MinRTT, h.old.dialTime/2) // on a busy connection, each PONG may have been late
	conn, err := h.dialOldHost(failover.AcceptWait(rtt))
	if err != nil {
		early <- hubUnreachable
		return false
	}
	h.running.Go(func() { early <- h.open(h.old.addr, conn, now) })
	return true
}

// updateDials returns the evidence of the dials. It renews old evidence, because the search ends with its first answer,
// and a power loss would cost the rest of a long wait.
func (h *hubSearch) updateDials(now time.Time) failover.DialResult {
	acceptedAt := h.acceptedAt.Load()
	if h.dials == nil || acceptedAt == nil { // findHub repeats a missed first dial
		return failover.NoResult
	}
	h.dials.Update(now, *acceptedAt)
	if h.dials.IsDue(now) {
		h.dials.Begin(now, failover.DialTimeout)
		h.running.Go(func() {
			conn, err := h.dialOldHost(failover.DialTimeout)
			if err == nil {
				h.open(h.old.addr, conn, now)
			}
		})
	}
	return h.dials.Result()
}

// poll returns a server that has already answered, or zero.
func (h *hubSearch) poll() nextHub {
	select {
	case s := <-h.found:
		return nextHub{s.addr, s}
	default:
		return nextHub{}
	}
}

// findHub tries the addresses after the old one in turn, until a server answers. If early is not nil, it gets the result
// of the first round's dial to the old hub.
func (h *hubSearch) findHub(early <-chan hubAttempt) {
	old, all := h.old.addr, h.addresses()
	for address := old.next(all); h.ctx.Err() == nil; address = address.next(all) {
		result := hubUnreachable
		if early != nil && address.equal(old) {
			result = <-early
			early = nil
		}
		if result == hubUnreachable { // also after an early dial: the name may have another IP address
			result = h.try(address)
		}
		if result == hubAnswered {
			return
		}
		if !address.equal(old) { // wait only after a whole round
			continue
		}
		select {
		case <-time.After(leafRetryFirst):
		case <-h.ctx.Done():
		}
	}
}

func (h *hubSearch) addresses() []hubAddress {
	d, old := h.old.dialer, h.old.addr
	isAlias := func(a hubAddress) bool { return a.url.Host == h.old.remote && !a.equal(old) } // old was reached by its name
	all := slices.DeleteFunc(slices.Concat(d.configured, d.announcedHubs()), isAlias)
	if !slices.ContainsFunc(all, old.equal) { // the cluster has stopped announcing it
		all = append(all, old)
	}
	return all
}

func (h *hubSearch) try(address hubAddress) hubAttempt {
	now := time.Now()
	conn, err := dialHubHost(h.ctx, h.old.dialer.remote.Load(), address)
	if err != nil {
		return hubUnreachable
	}
	if conn.RemoteAddr().String() == h.old.remote {
		h.acceptedAt.Store(new(time.Now()))
	}
	return h.open(address, conn, now)
}

// dialOldHost dials the IP address of the old connection. Its name could be slow to resolve, or lead to another host.
func (h *hubSearch) dialOldHost(timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(h.ctx, timeout)
	defer cancel()
	conn, err := failover.DialPeer(ctx, h.old.raw)
	if err == nil {
		h.acceptedAt.Store(new(time.Now()))
	}
	return conn, err
}

// open sends conn to found after its INFO, or closes it.
func (h *hubSearch) open(address hubAddress, conn net.Conn, dialedAt time.Time) hubAttempt {
	s, err := openHub(h.ctx, h.old.dialer.dialSettings(), address, conn, dialedAt)
	if err != nil {
		return hubSilent
	}
	select {
	case h.found <- s:
	case <-h.ctx.Done():
		_ = s.raw.Close()
	}
	return hubAnswered
}
