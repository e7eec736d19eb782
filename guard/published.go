package guard

import (
	"net"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/client/takeback"
)

// published counts the messages that the socket of a plain connection has accepted, and takes back those that never left.
// With TLS or a WebSocket, the guard cannot see messages.
type published struct {
	log *takeback.Log // fixed after construction; may be nil

	writing sync.Mutex // held from the beginning of a write until add has returned
	// Guarded by writing.
	cut       []byte // an operation of which the socket has accepted only a part, or nil
	cutOffset int64  // where it begins in the socket

	mu sync.Mutex
	// Guarded by mu.
	sent, confirmed connection.Tally
	beforePing      *connection.Tally // gets sent at the next PING, or nil
	takenBack       []byte
	counted         connection.Tally // the result of unconfirmed at the last recount
}

// add is called after the socket has accepted n bytes of b. offset is its count of bytes before that. b ends with a whole
// operation.
func (p *published) add(b []byte, n int, offset int64) {
	if p.cut != nil {
		rest := len(p.cut) - int(offset-p.cutOffset)
		if n < rest {
			return
		}
		p.addWhole(p.cut, len(p.cut), p.cutOffset)
		b, n, offset, p.cut = b[rest:], n-rest, offset+int64(rest), nil
	}
	end := p.addWhole(b, n, offset)
	if end < n {
		length, _ := takeback.Operation(b[end:])
		p.cut, p.cutOffset = append([]byte(nil), b[end:end+length]...), offset+int64(end)
	}
}

// addWhole adds the operations that are within the first n bytes, and returns their length.
func (p *published) addWhole(b []byte, n int, offset int64) (end int) {
	var messages []byte
	p.mu.Lock()
	for end < n {
		length, publishes := takeback.Operation(b[end:])
		if end+length > n {
			break
		}
		if publishes {
			p.sent.Messages, p.sent.Bytes, messages = p.sent.Messages+1, p.sent.Bytes+int64(length), b[:end+length]
		} else if p.beforePing != nil && string(b[end:end+length]) == "PING\r\n" {
			*p.beforePing, p.beforePing = p.sent, nil
		}
		end += length
	}
	p.mu.Unlock()
	p.log.Add(messages, offset)
	return end
}

// expectPing makes the next PING store the messages before it. If that is a PING of the program, the count is too low,
// which is the safe side.
func (p *published) expectPing(before *connection.Tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*before, p.beforePing = p.sent, before
}

// confirm is called with the argument of expectPing when the PONG has arrived.
func (p *published) confirm(before *connection.Tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirmed = *before
}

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
	_ = socket.SetWriteDeadline(time.Unix(1, 0)) // ends a blocked write, even if Stop has failed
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
