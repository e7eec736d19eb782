package proxy

//vigil:pure

import (
	"bytes"
	"errors"
	"fmt"

	"vigil/internal/protocol/wire"
)

// refusal is the reason why the proxy ends a client's connection. It never has the client's input, which may be a secret.
type refusal string

func (r refusal) Error() string { return string(r) }

const (
	errNoServer  refusal = "vigil proxy finds no NATS server that answers; its log has the causes"
	errWebSocket refusal = "vigil proxy does not support WebSocket or HTTP; connect to it with nats://"
	errClientTLS refusal = "vigil proxy does not accept TLS from clients; connect to it with nats:// and without a TLS option, and give the TLS settings to the proxy"

	// These begin with nats-server's texts, which clients recognize.
	errPayload  refusal = "Maximum Payload Violation"
	errLine     refusal = "maximum control line exceeded"
	errProtocol refusal = "Unknown Protocol Operation"
)

var errBadInfo = errors.New("the server has sent an INFO that is not valid")

// checkFirstBytes returns a refusal if a client begins with another protocol that NATS servers may accept.
func checkFirstBytes(data []byte) error {
	const tlsHandshake = 0x16 // the type of the first record, RFC 8446, section 5.1
	switch {
	case bytes.HasPrefix(data, []byte("GET ")):
		return errWebSocket
	case bytes.HasPrefix(data, []byte{tlsHandshake}):
		return errClientTLS
	}
	return nil
}

// refusalOf returns the refusal for an error of a relay. ok is false for an error of the connection.
func refusalOf(err error) (r refusal, ok bool) {
	switch {
	case errors.Is(err, wire.ErrMaxPayload):
		return errPayload, true
	case errors.Is(err, wire.ErrControlLine):
		return errLine, true
	case errors.Is(err, wire.ErrUnknownOperation), errors.Is(err, wire.ErrArguments):
		return errProtocol, true
	}
	return errors.AsType[refusal](err)
}

// reply returns the bytes to send to the client.
func (r refusal) reply() []byte {
	if r == errWebSocket {
		return fmt.Appendf(nil, "HTTP/1.1 501 Not Implemented\r\nConnection: close\r\n\r\n%s\n", r)
	}
	return fmt.Appendf(nil, "-ERR '%s'\r\n", r)
}
