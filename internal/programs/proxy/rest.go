package proxy

import (
	"bytes"

	"vigil/connection"
	"vigil/internal/wire"
)

// serverRest is the place at which the relay of a server's data has ended. A paused server continues there.
type serverRest struct {
	unparsed []byte
	isCut    bool // in a large message, so the next operation cannot be found
}

func restOf(r *relay) serverRest {
	return serverRest{unparsed: bytes.Clone(r.buf[r.parsed:]), isCut: r.isCut}
}

// awaitLastPong discards the server's operations, and reports whether a PONG has confirmed all messages. It leaves the
// server's evidence unchanged: the client gets none of this data, so these PONGs must not shorten its deaf window.
func (rest serverRest) awaitLastPong(server *peer, memory *budget) (isConfirmed bool) {
	pongs, hasPing := server.pongsToConfirm()
	if !hasPing || rest.isCut {
		return false
	}
	r := newRelay(&peer{Socket: server.Socket, stream: server.stream}, wire.FromBroker, memory)
	defer r.close()
	r.buf = append(r.buf, rest.unparsed...)
	r.to = &peer{writeErr: errAfterFIN}
	r.onSend = func(connection.Tally, error) {}
	for pongs > 0 {
		op, err := r.next()
		if err != nil {
			return false
		}
		if op.Kind == wire.Pong {
			pongs--
		}
	}
	return true
}
