package transport

import (
	"bytes"

	"vigil/connection"
	"vigil/internal/client/search"
	"vigil/internal/client/takeback"
)

// withoutUnsupported removes the messages that a server does not accept. why is the reason for the
// last of them.
func withoutUnsupported(
	messages []byte, info search.Info,
) (kept []byte, dropped connection.Tally, why error) {
	kept = messages[:0]
	for len(messages) > 0 {
		length, _ := takeback.Operation(messages)
		message := messages[:length]
		messages = messages[length:]
		_, body, _ := bytes.Cut(message, []byte("\n"))
		size := int64(len(body) - len("\r\n")) // of the headers and the payload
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
