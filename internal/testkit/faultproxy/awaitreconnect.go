package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"vigil/internal/base/humantime"
)

// Reconnect has the durations of a reconnect.
type Reconnect struct {
	// Fault is the fault, as in the timeline.
	Fault string
	// Noticed is the time from the fault until the client reported or closed the old connection, or made
	// another one. If several clients are affected, it is the time of the slowest one.
	//
	// It is 0 if the client noticed nothing. It is also 0 if the time is unknown, because the
	// proxy closed the connection first (Kill, Reset, Restart), or because the kernel drops the
	// packets of a client that sends no reports.
	Noticed time.Duration
	// Back is the time from the fault until the client had a working connection, and all its
	// subscriptions were in effect again. Subscriptions to inboxes are ignored.
	Back time.Duration
}

// AwaitReconnect waits until the clients that the last fault affected are connected again, with the same
// subscriptions as before. If name is not "", it waits only for the client with that name. A client that
// has kept its connection during Freeze or BlackHole counts as connected again when all data that was
// held back has arrived. The result has the times of the slowest client.
//
// If limit is not 0, and the clients have moved to other servers because this one is still down, they must
// have done so within limit after the fault.
//
// In a cluster, AwaitReconnect also waits for the last fault of this server, and returns its times.
func (p *Proxy) AwaitReconnect(ctx context.Context, name string, limit time.Duration) (r Reconnect, err error) {
	faults, err := p.awaitedFaults(name)
	if err != nil {
		return Reconnect{}, err
	}
	for _, a := range faults {
		r, err = p.awaitReconnectAfter(ctx, a, name, limit)
		if err != nil {
			return Reconnect{}, err
		}
	}
	return r, nil
}

// awaitedFaults returns the newest fault in the cluster that affected the client called name, or any client if
// name is "". After it comes the last fault of this server, if that is another one and affected the client, too.
func (p *Proxy) awaitedFaults(name string) ([]*affectedConns, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastFault == nil {
		return nil, errors.New("await reconnect: there was no fault yet while a client was connected")
	}
	var faults []*affectedConns
	for _, a := range slices.Backward(p.serverFaults) {
		isAffected := len(withFault(a.expected, name)) > 0
		if isAffected && (len(faults) == 0 || a == p.ownFault) {
			faults = append(faults, a)
		}
	}
	if len(faults) == 0 {
		return nil, fmt.Errorf("await reconnect: no client named %q was connected at %s", name, p.lastFault.text)
	}
	return faults, nil
}

// awaitReconnectAfter is AwaitReconnect for the fault a.
func (p *Proxy) awaitReconnectAfter(ctx context.Context, a *affectedConns, name string, limit time.Duration) (Reconnect, error) {
	lost := withFault(a.expected, name)
	var m matching
	checks := 0
	lacksPong := func(r replacement) bool { return r.isAwaited(name) && r.lacksLastPong() }
	err := p.awaitSubs(ctx, fmt.Sprintf("%s to be back after %s", clientsText(len(lost), name), a.name), func() bool {
		checks++
		m = p.matchLocked(a, name)
		return len(m.missing) == 0 && !slices.ContainsFunc(m.pairs, lacksPong)
	}, func() (string, []*record) {
		p.matchMovesLocked()
		if i := slices.IndexFunc(m.pairs, lacksPong); i >= 0 && len(m.missing) == 0 {
			return "a client waits for the PONG after its SUBs", []*record{m.pairs[i].working.record}
		}
		return explainMissing(m.missing, m.free) + p.explainUnusedLocked(m.missing) + p.obstacleLocked(), affectedRecords(m.missing, m.free)
	})
	backAt := time.Now()
	if err == nil {
		err = p.awaitInterest(ctx)
	}
	if err != nil {
		return Reconnect{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if checks == 1 { // the clients were back before the call
		backAt = p.backAtLocked(a, m, name)
	}
	r := Reconnect{Fault: a.text, Back: backAt.Sub(a.at)}
	p.matchMovesLocked()
	for _, l := range lost {
		if at := l.noticedAt(); !at.IsZero() {
			r.Noticed = max(r.Noticed, at.Sub(l.fault.at))
		}
	}
	if p.cfg.InMemory { // refusalTime may have delayed the fault, but not the client's timers
		r.Noticed, r.Back = r.Noticed.Round(time.Microsecond), r.Back.Round(time.Microsecond)
	}
	if limit > 0 && r.Back > limit && a == p.ownFault && p.backend == nil {
		text := fmt.Sprintf("await reconnect: %s needed %s after %s, and the limit is %s", clientsText(len(lost), name), humantime.Seconds(r.Back), a.name, limit)
		return Reconnect{}, p.errorLocked(text, recordsOf(lost), nil)
	}
	return r, nil
}

// backAtLocked returns since when the affected connections in m work again, or are replaced. If name is not
// "", only those of the client with that name count.
func (p *Proxy) backAtLocked(a *affectedConns, m matching, name string) time.Time {
	released := make(map[*record]time.Time)
	for c := range p.conns {
		released[c.rec] = c.releasedAt
	}
	at := a.at
	for _, pair := range m.pairs {
		if pair.isAwaited(name) {
			at = latest(at, latest(pair.readyAt(), released[pair.working.record]))
		}
	}
	return at
}
