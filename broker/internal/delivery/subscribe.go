package delivery

import (
	"bytes"
	"fmt"
	"math"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/internal/protocol/wire"
)

// subscribe handles a SUB. If the SUB is refused, it returns the text for the -ERR, and otherwise "".
func (e *Endpoint) subscribe(op *wire.Op) (refusal string) {
	g := e.publish.grant
	if g.MaxSubTokens > 0 && 1+bytes.Count(op.Subject, []byte(".")) > g.MaxSubTokens {
		return fmt.Sprintf(closing.TextTooManyTokens, op.Subject)
	}
	refusal = g.Table.subscribe(e, op, g.MaxSubscriptions)
	e.Memory.Check()
	return refusal
}

// unsubscribe handles an UNSUB.
func (e *Endpoint) unsubscribe(op *wire.Op) {
	p := &e.publish
	// An UNSUB with a maximum number of messages needs the exact number of messages that the
	// subscription has received. Publishers usually count messages only after each batch.
	// settle waits until they have counted the latest ones.
	needsExactCount := p.routes.countEach(e, op)
	if needsExactCount {
		p.ownStage.count()
		e.settle()
	}
	gone := p.routes.unsubscribe(e, op)
	if gone {
		e.settle()
	}
}

// settle waits for output that other clients' publishers have already staged for this client. It is
// called after a subscription has ended. So all messages of the subscription arrive before the PONG
// that follows the UNSUB. After this PONG, the client can use the sid again. And if the client
// leaves a queue group, none of the group's messages is lost.
//
// settle thus waits for the read loops of other clients, but it cannot deadlock. A read loop that waits
// holds no ticket for an outbox, so no settle waits for it.
func (e *Endpoint) settle() {
	if e.Out.HasTickets() {
		e.PrepareToWait()
		e.host.RunBlocking(e.Out.Settle)
	}
}

// RemoveSubs ends all subscriptions of a client that disconnects.
func (e *Endpoint) RemoveSubs() { e.grant.Load().Table.removeAll(e) }

// RemoveForbiddenSubs ends the subscriptions that the client's grant no longer allows, and sends an -ERR for each. Any
// goroutine may call it.
func (e *Endpoint) RemoveForbiddenSubs() {
	g := e.grant.Load()
	if g.Permissions == nil {
		return
	}
	for _, s := range e.Subs(math.MaxInt) {
		pattern, queue := []byte(s.Subject()), []byte(s.Queue())
		if !g.Permissions.MaySubscribe(pattern, queue) {
			g.Table.remove(s)
			text := fmt.Sprintf("%s (sid %q)", subscriptionRefused(pattern, queue), s.SID())
			e.Out.Send(wire.AppendErr(mem.Get(mem.MinBuffer), text))
		}
	}
}

// CountSubs returns the number of the client's subscriptions. Any goroutine may call it.
func (e *Endpoint) CountSubs() int {
	t := e.rlockTable()
	defer t.mu.RUnlock()
	return e.subs.Len()
}

// Subs returns up to limit of the client's subscriptions, in no particular order. Any goroutine may call it.
func (e *Endpoint) Subs(limit int) []*Sub {
	t := e.rlockTable()
	defer t.mu.RUnlock()
	subs := make([]*Sub, 0, min(limit, e.subs.Len()))
	for s := range e.subs.Values() {
		if len(subs) == limit {
			break
		}
		subs = append(subs, s)
	}
	return subs
}

// rlockTable locks the table that has the client's subscriptions, for reading. The caller unlocks it.
//
// A second CONNECT may move the client to the table of another account at any time, so
// rlockTable checks after locking that it is still the right one.
func (e *Endpoint) rlockTable() *Table {
	for {
		t := e.grant.Load().Table
		t.mu.RLock()
		if e.grant.Load().Table == t {
			return t
		}
		t.mu.RUnlock()
	}
}

// lockTable is like rlockTable, but locks the table for writing.
func (e *Endpoint) lockTable() *Table {
	for {
		t := e.grant.Load().Table
		t.mu.Lock()
		if e.grant.Load().Table == t {
			return t
		}
		t.mu.Unlock()
	}
}
