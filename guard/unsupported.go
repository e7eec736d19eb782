package guard

import (
	"bytes"
	"time"

	"vigil/connection"
	"vigil/internal/client/search"
	"vigil/internal/client/takeback"
)

// dropUnsupported returns the messages that the server of c accepts, and reports the others. At the error for one of those,
// nats.go would close the connection for good.
func (c *conn) dropUnsupported(messages []byte) []byte {
	kept, dropped, why := withoutUnsupported(messages, c.handshake.info)
	if dropped.Messages > 0 {
		c.guard.emit(connection.Event{Kind: connection.EventDropped, At: time.Now(), Server: c.name(), Dropped: dropped, Err: why})
	}
	return kept
}

// withoutUnsupported removes the messages that a server does not accept. why is the reason for the last of them.
func withoutUnsupported(messages []byte, info search.Info) (kept []byte, dropped connection.Tally, why error) {
	kept = messages[:0]
	for len(messages) > 0 {
		length, _ := takeback.Operation(messages)
		message := messages[:length]
		messages = messages[length:]
		size := int64(length - bytes.IndexByte(message, '\n') - len("\n\r\n"))
		switch {
		case info.MaxPayload > 0 && size > info.MaxPayload:
			why = &connection.PayloadError{Size: size, Max: info.MaxPayload}
		case !info.Headers && bytes.HasPrefix(message, []byte("HPUB ")):
			why = connection.ErrNoHeaders
		default:
			kept = append(kept, message...)
			continue
		}
		dropped = dropped.Plus(connection.Tally{Messages: 1, Bytes: int64(length)})
	}
	return kept, dropped, why
}
