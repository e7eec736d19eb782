package client

import (
	"context"
	"time"

	"vigil/internal/failover/liveness"
)

// sendHeldForLocalProxy saves the messages that Close would drop after a cut behind a proxy on this machine. That proxy hides
// the cut, so resumePublishing never runs. It also hides whether the stale line is dead, so that line is the last resort,
// when ctx has ended.
func (tx *sender) sendHeldForLocalProxy(ctx context.Context) {
	tx.mu.Lock()
	isNeeded := ctx.Err() == nil && tx.holdsForLocalProxy()
	tx.mu.Unlock()
	if !isNeeded {
		return
	}
	_ = tx.Barrier(ctx) // sends them if a line comes into use; Close reports the messages that are left

	tx.mu.Lock()
	if !tx.holdsForLocalProxy() {
		tx.mu.Unlock()
		return
	}
	tx.dropExpired(time.Now())
	tx.own.out.hasSurvived = true
	tx.own.wakeWriter()
	tx.mu.Unlock()
	writing, cancel := context.WithTimeout(context.Background(), liveness.MaxAckGap) // on loopback, it takes a moment
	defer cancel()
	tx.sendRest(writing)
}

// holdsForLocalProxy reports whether messages wait for a stale line to such a proxy, although its server answers on the spare
// line. With Resend, the program may send them again, so they must not arrive late. mu is held.
func (tx *sender) holdsForLocalProxy() bool {
	own, spare := tx.own, tx.spare
	if own == nil || spare == nil || own.stale.Load() == nil || tx.out.size == 0 || tx.cfg.Resend {
		return false
	}
	return own.login.serverID.IsSame(spare.login.serverID) && own.Path().HasLocalProxy()
}
