package faultproxy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"vigil/internal/base/humantime"
	"vigil/internal/base/units"
)

// AwaitStale waits until all connections that faults have affected were detected as stale. This means:
// the client has reported that, closed its connection or made another one, or the broker has sent 'Stale Connection'.
// If name is not "", only connections of the client with that name count. Connections that were made
// after the fault do not count, nor do connections that a fault has closed. If there was no fault,
// AwaitStale waits until the broker has sent 'Stale Connection' on any connection.
//
// AwaitStale fails at once if no client can detect anything. There are two cases: the broker is silent
// and no such client was connected when that began, or the proxy closed the connections before the
// clients noticed the fault.
//
// If limit is not 0, AwaitStale fails if a client has needed more time than that after the fault
// that affected it.
func (p *Proxy) AwaitStale(ctx context.Context, name string, limit time.Duration) error {
	p.mu.Lock()
	a, own := p.lastFault, p.ownFault
	noneAffected := p.silentLocked() && (own == nil || own.isOver || len(p.hitLocked(name)) == 0)
	what := "a connection" + ofClient(name) + " to be found stale"
	if a != nil {
		what = fmt.Sprintf("%s to notice that the broker is silent (%s)", clientsText(len(p.hitLocked(name)), name), a.name)
	}
	p.mu.Unlock()
	if noneAffected {
		return fmt.Errorf("await stale: no connection%s was open when the broker became silent", ofClient(name))
	}
	var d detection
	isDone := func() bool {
		if p.lastFault == nil {
			return slices.ContainsFunc(p.recordsLocked(), func(r *record) bool { return (name == "" || r.name == name) && !r.staleAt.IsZero() })
		}
		p.matchMovesLocked()
		d = newDetection(p.hitLocked(name), limit)
		// If there are late connections, waiting is useless: their clients can no longer detect the fault.
		return len(d.late) > 0 || d.total > 0 && len(d.unaware) == 0
	}
	describe := func() (string, []*record) {
		switch {
		case p.lastFault == nil:
			return "there was no fault, and the broker has found no stale connection", p.openLocked()
		case len(d.unaware) == 0:
			return p.lastFault.name + " affected none", nil
		case p.cfg.DropPackets:
			return "with DropPackets the test broker cannot see whether a client closes its connection", recordsOf(d.unaware)
		}
		return fmt.Sprintf("%d did not: %s; a client notices when its PINGs get no PONG: use a shorter PING interval, or wait longer",
			len(d.unaware), joinSome(d.unaware, lostConn.String)), recordsOf(d.unaware)
	}
	err := p.await(ctx, what, isDone, describe)
	for err == nil && time.Now().Before(d.settledAt) {
		time.Sleep(time.Until(d.settledAt)) // not limited by ctx: the clients have noticed in time
		err = p.await(ctx, what, isDone, describe)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil || p.lastFault == nil:
		return err
	case len(d.late) > 0:
		return p.errorLocked(fmt.Sprintf("await stale: %d of %s did not notice %s before the connection was closed for them: %s",
			len(d.late), units.Count(d.total, "client"), d.late[0].fault.name, joinSome(d.late, lostConn.String)), recordsOf(d.late), nil)
	case len(d.slow) > 0:
		withTime := func(l lostConn) string {
			return l.describe() + " after " + humantime.Seconds(l.detectedAt().Sub(l.fault.at))
		}
		return p.errorLocked(fmt.Sprintf("await stale: %d of %s did not notice %s within %s: %s",
			len(d.slow), units.Count(d.total, "client"), d.slow[0].fault.name, limit, joinSome(d.slow, withTime)), recordsOf(d.slow), nil)
	case len(d.closed) > 0 && len(d.closed) == d.total:
		return fmt.Errorf("await stale: %s has closed the connections itself, so clients had nothing to detect", p.lastFault.name)
	}
	return nil
}

// hitLocked returns the connections that AwaitStale waits for: those of the last fault in the cluster, and
// those of this broker's last fault. If name is not "", it returns only those of the
// client with that name.
func (p *Proxy) hitLocked(name string) []lostConn {
	if p.lastFault == nil {
		return nil
	}
	hit := withFault(p.lastFault.hit, name)
	if p.ownFault == nil || p.ownFault == p.lastFault {
		return hit
	}
	for _, l := range withFault(p.ownFault.hit, name) {
		if !slices.ContainsFunc(hit, func(other lostConn) bool { return other.record == l.record }) {
			hit = append(hit, l)
		}
	}
	return hit
}
