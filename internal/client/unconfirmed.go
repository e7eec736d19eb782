package client

import (
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// unconfirmedChunks keeps the chunks that were sent on a connection until a PONG confirms them. After a loss, their
// messages are reported or sent again. The caller must hold the client's lock.
type unconfirmedChunks struct {
	limit  int // in bytes; 0 keeps nothing
	chunks []*chunk
	size   int              // bytes in chunks
	before connection.Tally // messages sent before the first chunk
}

// add adds a chunk that was just taken from the queue.
func (u *unconfirmedChunks) add(c *chunk) {
	if u.limit > 0 {
		u.chunks = append(u.chunks, c)
		u.size += len(c.buf)
	}
}

// endsWith reports whether c is the last chunk. It returns false if c was not kept: because it has no messages, or
// because limit is 0.
func (u *unconfirmedChunks) endsWith(c *chunk) bool {
	return len(u.chunks) > 0 && u.chunks[len(u.chunks)-1] == c
}

// removeConfirmed removes and returns the chunks whose messages are all confirmed. current is the chunk that is being
// written; it stays.
func (u *unconfirmedChunks) removeConfirmed(confirmed connection.Tally, current *chunk) []*chunk {
	n := 0
	for n < len(u.chunks) && u.chunks[n] != current &&
		u.before.Plus(u.chunks[n].tally).Messages <= confirmed.Messages {
		u.subtract(u.chunks[n])
		n++
	}
	return u.removeFirst(n)
}

// dropOldest removes and returns the oldest chunks until the others are within the limit. current is the chunk that is
// being written; it stays.
func (u *unconfirmedChunks) dropOldest(current *chunk) []*chunk {
	n := 0
	for n < len(u.chunks) && u.chunks[n] != current && u.size > u.limit {
		u.subtract(u.chunks[n])
		n++
	}
	return u.removeFirst(n)
}

// subtract updates size and before for a chunk that is about to be removed.
func (u *unconfirmedChunks) subtract(c *chunk) {
	u.before = u.before.Plus(c.tally)
	u.size -= len(c.buf)
}

func (u *unconfirmedChunks) removeFirst(n int) []*chunk {
	gone := u.chunks[:n:n]
	u.chunks = u.chunks[n:]
	return gone
}

// unconfirmed returns the messages that are not confirmed. From current, the chunk that was being written, it returns
// only messages that were written completely.
func (u *unconfirmedChunks) unconfirmed(confirmed connection.Tally, current *chunk, written int) []connection.Message {
	skip := confirmed.Messages - u.before.Messages // the first messages in chunks are confirmed
	var messages []connection.Message
	for _, c := range u.chunks {
		c.each(func(_, end int, op *wire.Op) {
			skip--
			if skip < 0 && (c != current || end <= written) {
				messages = append(messages, messageOf(op))
			}
		})
	}
	return messages
}

// takeUnconfirmed removes all chunks, and returns them without the confirmed messages. From the chunk that was being
// written, it also returns the messages that were not written.
func (u *unconfirmedChunks) takeUnconfirmed(confirmed connection.Tally) []*chunk {
	skip := confirmed.Messages - u.before.Messages // the first messages in chunks are confirmed
	for _, c := range u.chunks {
		c.keep(func(int) bool { skip--; return skip < 0 })
	}
	return u.removeFirst(len(u.chunks))
}

// messageOf returns a copy of a published message.
func messageOf(op *wire.Op) connection.Message {
	m := connection.Message{Subject: string(op.Subject), Reply: string(op.Reply), Data: append([]byte(nil), op.Payload()...)}
	if op.HeaderLen > 0 {
		m.Header, _, _ = wire.ParseHeader(op.Header()) // cannot fail: the client has encoded it
	}
	return m
}

// recycle keeps chunks for reuse, and wakes publishers that wait for space. mu is held.
func (cl *Client) recycle(chunks []*chunk) {
	for _, c := range chunks {
		cl.out.recycle(c)
	}
	if len(chunks) > 0 {
		cl.broadcast() // there is space again
	}
}

// maxBytesPerPing returns how many bytes of messages may be sent before the writer adds a PING. The watcher also sends
// PINGs, when nothing has arrived for the heartbeat's Idle.
func (cl *Client) maxBytesPerPing() int64 {
	if cl.cfg.KeepUnconfirmed > 0 {
		return min(maxUnpinged, int64(cl.cfg.KeepUnconfirmed)/4)
	}
	return maxUnpinged
}

// maxUnpinged is the maximum of bytesPerPing.
const maxUnpinged = 1 << 20

// requestPong sends a PING at once if a publisher waits for space that only a PONG can free. mu is held.
func (cl *Client) requestPong() {
	c := cl.conn
	publisherMayWait := cl.cfg.Resend && cl.changed != nil
	if !publisherMayWait || c == nil {
		return
	}
	awaitsPong := !c.tracker.oldestPingAt().IsZero()
	if !awaitsPong && c.tracker.sentSincePing().Messages > 0 {
		c.requestPing()
	}
}

// dropExpired drops messages that have waited for a connection for longer than AwayAge, and reports them. It is called
// before each attempt to connect, before another message is queued, and before anything is sent. It drops whole chunks,
// so a message is dropped up to an eighth of AwayAge too late, but never too early. mu is held.
func (cl *Client) dropExpired(now time.Time) {
	age := cl.cfg.AwayAge
	if age <= 0 {
		return
	}
	dropped := cl.out.dropWhile(func(c *chunk) bool {
		return !c.since.IsZero() && now.Sub(c.since) > age+age/agingSteps // its last message may be that much newer than since
	})
	cl.out.markWaiting(now) // dropWhile may have added a chunk, for the PINGs that were between the dropped messages
	cl.emitDropped(dropped, now, connection.ErrTooOld)
}

// dropUnsupported drops queued messages that the new server does not support: messages with headers, or larger than its
// max_payload. If the server received one, it would close the connection. mu is held.
func (cl *Client) dropUnsupported(now time.Time) {
	if !cl.headers {
		cl.emitDropped(cl.out.dropMessages(func(op *wire.Op) bool { return op.Kind == wire.HPub }), now, connection.ErrNoHeaders)
	}
	if cl.maxPayload <= 0 {
		return
	}
	largest := int64(0)
	dropped := cl.out.dropMessages(func(op *wire.Op) bool {
		size := int64(len(op.Content) - len("\r\n"))
		if size > cl.maxPayload {
			largest = max(largest, size)
			return true
		}
		return false
	})
	cl.emitDropped(dropped, now, &connection.PayloadError{Size: largest, Max: cl.maxPayload})
}

// emitDropped counts and reports messages that were queued and will not be sent. mu is held.
func (cl *Client) emitDropped(dropped connection.Tally, now time.Time, why error) {
	if dropped.Messages == 0 {
		return
	}
	cl.dropped = cl.dropped.Plus(dropped)
	cl.events.Emit(connection.Event{Kind: connection.EventDropped, At: now, Server: cl.lastStatus.Server, Dropped: dropped, Err: why})
	cl.broadcast()
}
