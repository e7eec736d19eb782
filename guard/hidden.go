package guard

import (
	"errors"

	"github.com/nats-io/nats.go"

	"vigil/connection"
)

var errHidden = errors.New("TLS or a WebSocket hides the messages from the guard")

// outCount is nats.go's count of published messages and their payloads. With TLS or a WebSocket, the guard has no other.
type outCount connection.Tally

// outCountOf takes nats.go's lock.
func outCountOf(nc *nats.Conn) outCount {
	stats := nc.Stats()
	return outCount{Messages: int64(stats.OutMsgs), Bytes: int64(stats.OutBytes)}
}

// outCountLocked is outCountOf for a caller that holds nats.go's lock, and for a closed connection.
func outCountLocked(nc *nats.Conn) outCount {
	return outCount{Messages: int64(nc.OutMsgs), Bytes: int64(nc.OutBytes)}
}

func (c outCount) since(earlier outCount) connection.Tally {
	return connection.Tally(c).Minus(connection.Tally(earlier))
}
