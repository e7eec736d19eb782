package client

import (
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// The client drops queued messages that are too old, or that the server does not support. EventDropped reports them.

// dropExpired drops messages that have waited for a connection for longer than AwayAge, and reports them. It is called
// before each attempt to connect, before another message is queued, and before anything is sent. It drops whole chunks,
// so a message is dropped up to an eighth of AwayAge too late, but never too early. mu is held.
func (tx *sender) dropExpired(now time.Time) {
	age := tx.cfg.AwayAge
	if age <= 0 {
		return
	}
	dropped := tx.out.dropWhile(func(c *chunk) bool {
		return !c.since.IsZero() && now.Sub(c.since) > age+age/agingSteps // its last message may be that much newer than since
	})
	tx.out.markWaiting(now) // dropWhile may have added a chunk, for the PINGs that were between the dropped messages
	tx.emitDropped(dropped, now, connection.ErrTooOld)
}

// dropUnsupported drops queued messages that the new server does not support: messages with headers, or larger than its
// max_payload. If the server received one, it would close the connection. mu is held.
func (tx *sender) dropUnsupported(now time.Time) {
	if !tx.limits.headers {
		tx.emitDropped(tx.out.dropMessages(func(op *wire.Op) bool { return op.Kind == wire.HPub }), now, connection.ErrNoHeaders)
	}
	if tx.limits.maxPayload <= 0 {
		return
	}
	largest := int64(0)
	dropped := tx.out.dropMessages(func(op *wire.Op) bool {
		size := int64(len(op.Content) - len("\r\n"))
		if size > tx.limits.maxPayload {
			largest = max(largest, size)
			return true
		}
		return false
	})
	tx.emitDropped(dropped, now, &connection.PayloadError{Size: largest, Max: tx.limits.maxPayload})
}

// emitDropped counts and reports messages that were queued and will not be sent. mu is held.
func (tx *sender) emitDropped(dropped connection.Tally, now time.Time, why error) {
	if dropped.Messages == 0 {
		return
	}
	tx.ledger.addDropped(dropped)
	tx.events.Emit(connection.Event{Kind: connection.EventDropped, At: now, Server: tx.status.Server, Dropped: dropped, Err: why})
	tx.broadcast()
}

// dropLongLines drops the queued messages whose lines the server in use refuses, and returns the errors for them. mu is
// held.
func (tx *sender) dropLongLines(now time.Time) (all []*connection.PermissionError) {
	if tx.limits.maxLine == 0 {
		return nil
	}
	dropped := tx.out.dropMessages(func(op *wire.Op) bool {
		if lengthOf(op) < tx.limits.maxLine {
			return false
		}
		all = append(all, lineError(string(op.Subject)))
		tx.refusals.add(all[len(all)-1])
		return true
	})
	if len(all) > 0 {
		tx.emitDropped(dropped, now, all[0])
	}
	return all
}
