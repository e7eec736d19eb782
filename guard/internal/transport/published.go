package transport

import (
	"bytes"
	"net"
	"sync"

	"vigil/connection"
	"vigil/internal/client/takeback"
)

// published counts the messages that the socket of a plain connection has accepted, and takes back
// those that never left. With TLS or a WebSocket, the guard cannot see messages.
type published struct {
	log *takeback.Log // fixed after construction; may be nil

	writing sync.Mutex // held from the beginning of a write until addLocked has returned
	// Guarded by writing.
	cut       []byte // an operation of which the socket has accepted only a part, or nil
	cutOffset int64  // where it begins in the socket

	mu sync.Mutex
	// Guarded by mu.
	sent, confirmed connection.Tally
	beforePing      *connection.Tally // gets the value of sent at the next PING; or nil
	takenBack       []byte
	counted         connection.Tally // the result of unconfirmed at the last recount
}

// addLocked is called with writing held, after the socket has accepted n bytes of b. offset is its
// count of bytes before that. b ends with a whole operation.
func (p *published) addLocked(b []byte, n int, offset int64) {
	if p.cut != nil {
		alreadyAccepted := int(offset - p.cutOffset)
		rest := len(p.cut) - alreadyAccepted
		if n < rest {
			return
		}
		p.addWholeLocked(p.cut, len(p.cut), p.cutOffset)
		p.cut = nil
		b = b[rest:]
		n -= rest
		offset += int64(rest)
	}
	end := p.addWholeLocked(b, n, offset)
	if end < n {
		length, _ := takeback.Operation(b[end:])
		p.cut = bytes.Clone(b[end : end+length])
		p.cutOffset = offset + int64(end)
	}
}

// addWholeLocked adds the operations that are within the first n bytes, and returns their length.
// The caller holds writing, and not mu.
func (p *published) addWholeLocked(b []byte, n int, offset int64) (end int) {
	endOfMessages := 0
	p.mu.Lock()
	for end < n {
		length, isMessage := takeback.Operation(b[end:])
		if end+length > n {
			break
		}
		if isMessage {
			p.sent.Messages++
			p.sent.Bytes += int64(length)
			endOfMessages = end + length
		} else if p.beforePing != nil && string(b[end:end+length]) == pingOperation {
			*p.beforePing = p.sent
			p.beforePing = nil
		}
		end += length
	}
	p.mu.Unlock()
	p.log.Add(b[:endOfMessages], offset)
	return end
}

// expectPing makes the next PING store the messages before it. If that is a PING of the program,
// the count is too low, which is the safe side.
func (p *published) expectPing(before *connection.Tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*before = p.sent
	p.beforePing = before
}

// confirm is called with the argument of expectPing when the PONG has arrived.
func (p *published) confirm(before *connection.Tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirmed = *before
}

func (p *published) confirmAll() { p.confirm(&p.sent) }

// unconfirmed returns the messages that the server may or may not have.
func (p *published) unconfirmed() connection.Tally {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sent.Minus(p.confirmed)
}

// recount returns the unconfirmed messages, and how many they were at its last call.
func (p *published) recount() (now, before connection.Tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before = p.counted
	p.counted = p.sent.Minus(p.confirmed)
	return p.counted, before
}

// takeBack resets the socket, and keeps the unsent messages for the next connection.
func (p *published) takeBack(socket net.Conn) (count connection.Tally, err error) {
	if p.log == nil {
		return count, takeback.ErrUnsupported
	}
	p.log.Stop()
	_ = socket.SetWriteDeadline(longAgo) // ends a blocked write, even if Stop has failed
	p.writing.Lock()
	defer p.writing.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.takenBack, count, err = p.log.Take()
	p.sent = p.sent.Minus(count)
	return count, err
}

func (p *published) takenBackMessages() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.takenBack
}
