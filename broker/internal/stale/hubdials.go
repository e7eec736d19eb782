package stale

import (
	"context"
	"net"
	"sync"
	"time"

	"vigil/internal/failover"
)

// HubDials recognises a paused hub without TCP_INFO. A nil HubDials has no result.
//
// The first dial begins shortly before the hub is stale, so that it does not delay the replacement of a dead one.
type HubDials struct {
	// Fixed after construction.
	conn          net.Conn
	lastRead      func() time.Time
	detectionTime time.Duration
	isWaitSet     bool

	mu sync.Mutex
	// Guarded by mu.
	dials      failover.Dials
	acceptedAt time.Time
	answeredAt time.Time
}

// NewHubDials returns the HubDials for conn. lastRead returns when its last data has arrived.
func NewHubDials(conn net.Conn, lastRead func() time.Time, detectionTime time.Duration, isWaitSet bool) *HubDials {
	return &HubDials{conn: conn, lastRead: lastRead, detectionTime: detectionTime, isWaitSet: isWaitSet}
}

// Run dials the hub during each long silence, until ctx ends.
func (h *HubDials) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	longSilence := h.detectionTime * 7 / 10
	for {
		now, lastRead := time.Now(), h.lastRead()
		wait := longSilence - now.Sub(lastRead)
		if wait <= 0 {
			wait = longSilence
			mustDial := h.beginIfDue(now, lastRead)
			if mustDial {
				running.Go(func() { h.dial(ctx) })
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

func (h *HubDials) beginIfDue(now, lastRead time.Time) (mustDial bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	isNewSilence := !lastRead.Before(h.dials.Since)
	if isNewSilence {
		h.dials = failover.Dials{Since: now}
	}
	h.dials.Update(now, h.acceptedAt)
	if !isNewSilence && !h.dials.IsDue(now) {
		return false
	}
	h.dials.Begin(now, failover.DialTimeout)
	return true
}

func (h *HubDials) dial(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, failover.DialTimeout)
	defer cancel()
	nc, err := failover.DialPeer(ctx, h.conn)
	if err != nil {
		return
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })()
	h.setToNow(&h.acceptedAt)
	_, err = nc.Read(make([]byte, 4<<10))
	if err == nil {
		h.setToNow(&h.answeredAt)
	}
}

func (h *HubDials) setToNow(field *time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	*field = time.Now()
}

// Result returns the result for the silence that began at silentSince.
func (h *HubDials) Result(silentSince time.Time) failover.DialResult {
	if h == nil {
		return failover.NoResult
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !silentSince.Before(h.dials.Since) {
		return failover.NoResult
	}
	h.dials.Update(time.Now(), h.acceptedAt)
	return h.dials.Result()
}

// LooksPaused reports whether the hub's host has accepted a connection in that silence, and no server has answered on it.
// A wait that the user has set also applies behind a load balancer, where other servers answer.
func (h *HubDials) LooksPaused(silentSince time.Time) bool {
	if h.Result(silentSince) != failover.Accepted {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.isWaitSet || h.answeredAt.Before(h.dials.Since)
}
