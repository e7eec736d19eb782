package client

import (
	"vigil/connection"
	"vigil/internal/protocol/wire"
)

// SendOptional sends a request that the program has not asked for, and calls MarkOptional for its subject. The request
// does not wait in the send queue, and Stats, events and Close do not count it. Only the connection in use sends it.
// Without one, the error is ErrReplaced.
func (tx *sender) SendOptional(subject, reply string, payload []byte) error {
	tx.MarkOptional(subject)
	tx.mu.Lock()
	defer tx.mu.Unlock()
	size := int64(len(payload))
	switch {
	case !tx.established() || tx.closing:
		return ErrReplaced
	case tx.limits.maxPayload > 0 && size > tx.limits.maxPayload:
		return &connection.PayloadError{Size: size, Max: tx.limits.maxPayload, Client: tx.cfg.Errors.Client}
	case tx.isTooLong(lengthOfPub(len(subject), len(reply), 0, len(payload))):
		return lineError(subject)
	}
	tx.own.enqueue(func(dst []byte) []byte { return wire.AppendPub(dst, subject, reply, payload) })
	return nil
}
