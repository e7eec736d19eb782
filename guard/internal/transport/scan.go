package transport

//vigil:pure

import (
	"bytes"

	"vigil/connection"
	"vigil/internal/failover/readers"
	"vigil/internal/failover/takeback"
)

// scan is the result of one pass through nats.go's buffer, before its write. A second pass afterwards, to count the
// messages, would cost a publisher a tenth more.
type scan struct {
	buffer        []byte
	messages      connection.Tally
	endOfMessages int
	hasPing       bool
}

// scanBuffer calls onRequest with each message that may be a request to JetStream's API.
func scanBuffer(buffer []byte, onRequest func(operation []byte)) scan {
	s := scan{buffer: buffer}
	for end := 0; end < len(buffer); {
		length, isMessage := takeback.Operation(buffer[end:])
		operation := buffer[end : end+length]
		end += length
		if !isMessage {
			s.hasPing = s.hasPing || string(operation) == pingOperation
			continue
		}
		s.messages.Messages++
		s.messages.Bytes += int64(length)
		s.endOfMessages = end
		if readers.MayConcern(fromSubject(operation)) {
			onRequest(operation)
		}
	}
	return s
}

// appliesTo reports whether the result is that of adding these operations, one by one.
func (s *scan) appliesTo(operations []byte) bool {
	return !s.hasPing && len(operations) > 0 && len(operations) == len(s.buffer) && &operations[0] == &s.buffer[0]
}

// fromSubject returns a PUB or HPUB from its subject on.
func fromSubject(message []byte) []byte {
	if message[0] == 'H' {
		return message[len("HPUB "):]
	}
	return message[len("PUB "):]
}

// lacksRequests reports whether a quick search excludes requests. It searches only among small messages, for which
// that is faster than a scan.
func lacksRequests(buffer []byte) bool {
	const smallMessage, fullBuffer = 128, 64 << 10
	first, _ := takeback.Operation(buffer)
	return first < smallMessage && len(buffer) <= fullBuffer && !bytes.Contains(buffer, []byte("JS."))
}
