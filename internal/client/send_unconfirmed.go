package client

//vigil:pure

import (
	"vigil/connection"
	"vigil/internal/protocol/wire"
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

// slowStart makes sure that Resend gets messages confirmed if all connections end early, for example at a middlebox that
// allows only a few kilobytes. At full speed, each connection could end before its first PONG, and the next one would
// repeat the same messages.
//
// In a slow start, the writer sends one message and waits for its PONG. After that, the unconfirmed bytes of a connection
// may not exceed its confirmed ones. So the amount doubles with each round trip.
type slowStart struct {
	failures int // connections in a row that have sent messages, and ended without a confirmation
}

const (
	// slowStartFailures is above 1, because a burst of messages can meet an ordinary restart. Close would then lack the time
	// for the additional round trips.
	slowStartFailures = 2
	// slowStartBytes is the number of confirmed bytes with which a connection ends the slow start.
	slowStartBytes = 64 << 10
)

func (s *slowStart) isOn() bool { return s.failures >= slowStartFailures }

// recordLoss is called with the messages of a connection that has ended. After any confirmation, the next connection
// has full speed: if connections last only for some round trips, a slow start on each would waste most of their time.
func (s *slowStart) recordLoss(sent, confirmed connection.Tally) {
	switch {
	case sent.Messages == 0:
	case confirmed.Messages == 0:
		s.failures++
	default:
		s.failures = 0
	}
}

// recordPong is called after each PONG of a slow start. backlog counts the unconfirmed messages, sent or queued. The slow
// start ends when they all may be sent, so that later messages do not wait for each other's PONGs.
func (s *slowStart) recordPong(confirmed, backlog connection.Tally) {
	backlogFits := backlog.Bytes <= confirmed.Bytes
	if backlogFits || confirmed.Bytes >= slowStartBytes {
		s.failures = 0
	}
}

// slowStartSpace returns the number of bytes that the writer may send now. If it is positive, the writer sends at least
// one message, even a larger one.
func slowStartSpace(confirmed, unconfirmed connection.Tally) int {
	return int(max(confirmed.Bytes, 1) - unconfirmed.Bytes)
}
