package client

import (
	"context"
	"fmt"
	"time"

	"vigil/connection"
)

// pubOverhead is the maximum number of bytes that a PUB or HPUB has in addition to its subject, reply subject, header
// and payload. The two sizes in its control line have up to 9 digits each.
const pubOverhead = len("HPUB ") + 4*len(" ") + 2*9 + 2*len("\r\n")

// Publish queues a message, and the connection's writer sends it at once. header is a block from wire.AppendHeader, or
// nil. Publish does not keep its arguments. The caller must have checked subject, reply and header: the server would
// parse a space or a line end in them as part of the protocol.
//
// While there is a connection, Publish waits if OutBuffer is full, until there is space or ctx ends. Without a
// connection, the message is queued, and sent in order after the subscriptions were restored. If AwayBuffer is full,
// Publish returns ErrAwayBufferFull. A nil error means that the message was queued, not that it was delivered. Flush
// reports whether the server has received it, and Event.Unconfirmed counts the messages for which that is not known.
func (cl *Client) Publish(ctx context.Context, subject, reply string, header, payload []byte) error {
	return cl.PublishWatched(ctx, subject, reply, header, payload, nil)
}

// PublishWatched is like Publish. If the client drops the message later, it records that in watch, which may be nil.
func (cl *Client) PublishWatched(ctx context.Context, subject, reply string, header, payload []byte, watch *DropWatch) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		_, full, err := cl.Offer(subject, reply, header, payload, watch)
		if full == nil {
			return err
		}
		select {
		case <-full:
		case <-ctx.Done():
		}
	}
}

// Offer is like PublishWatched, but does not wait. If there is no space, the message is not queued, and Offer returns a
// channel, full, that is closed when there may be space again. If the message was queued, Offer returns its number. The
// first message has number 1.
func (cl *Client) Offer(subject, reply string, header, payload []byte, watch *DropWatch) (number int64, full <-chan struct{}, err error) {
	n := len(subject) + len(reply) + len(header) + len(payload) + pubOverhead
	cl.mu.Lock()
	defer cl.mu.Unlock()
	hasMaxAge := cl.cfg.AwayAge > 0 && !cl.established()
	if hasMaxAge {
		cl.dropExpired(time.Now()) // frees space
	}
	fits, err := cl.checkSpace(n, int64(len(header)+len(payload)), len(header) > 0)
	if err != nil {
		return 0, nil, err
	}
	if !fits {
		full = cl.nextChange()
		cl.requestPong() // both calls make space soon
		cl.wakeWriter()
		return 0, full, nil
	}
	if cl.maxLine > 0 && cl.isTooLong(lengthOfPub(len(subject), len(reply), len(header), len(payload))) {
		return 0, nil, cl.cfg.Errors.addName(fmt.Errorf("publish: %w", lineError(subject)))
	}
	if hasMaxAge {
		cl.out.splitByAge(time.Now(), cl.cfg.AwayAge/agingSteps)
	}
	before := cl.out.size
	cl.out.addMessage(n, subject, reply, header, payload)
	if watch != nil {
		cl.out.watchLast(watch)
	}
	cl.counters.outMessages++
	cl.counters.outBytes += int64(cl.out.size - before)
	if cl.conn != nil && cl.conn.writer == writerIdle { // a writer that collects messages continues by itself
		cl.conn.wakeWriter()
	}
	return cl.counters.outMessages, nil, nil
}

// agingSteps sets how exactly messages expire after AwayAge. While there is no connection, the client starts a new chunk
// every AwayAge/agingSteps, and dropExpired drops whole chunks.
const agingSteps = 8

// checkSpace reports whether a message of n bytes can be queued now. size is the size of header and payload. If it
// returns false without an error, the queue is full, and the caller must wait. mu is held.
func (cl *Client) checkSpace(n int, size int64, hasHeader bool) (bool, error) {
	switch {
	case cl.closing:
		return false, cl.closedError()
	case size > maxInbound:
		return false, &connection.PayloadError{Size: size, Max: maxInbound, Client: cl.cfg.Errors.Client}
	case cl.maxPayload > 0 && size > cl.maxPayload:
		return false, &connection.PayloadError{Size: size, Max: cl.maxPayload, Client: cl.cfg.Errors.Client}
	case hasHeader && !cl.headers:
		return false, cl.cfg.Errors.NoHeaders
	case cl.established():
		fits := cl.out.size == 0 || cl.out.size+n <= cl.cfg.OutBuffer
		kept := cl.out.size + cl.conn.unconfirmed.size // bytes that Resend keeps until they are confirmed
		return fits && (!cl.cfg.Resend || kept == 0 || kept+n <= cl.cfg.KeepUnconfirmed), nil
	case cl.out.size+n > cl.cfg.AwayBuffer:
		return false, cl.cfg.Errors.AwayBufferFull
	}
	return true, nil
}

// wakeWriter wakes the writer of the connection in use. mu is held.
func (cl *Client) wakeWriter() {
	if cl.conn != nil {
		cl.conn.wakeWriter()
	}
}

// requestPong sends a PING at once if a publisher waits for space that only a PONG can free. mu is held.
func (cl *Client) requestPong() {
	c := cl.conn
	publisherMayWait := cl.cfg.Resend && cl.changed != nil
	if !publisherMayWait || c == nil {
		return
	}
	awaitsPong := !c.tracker.oldestPingAt().IsZero()
	if !awaitsPong && c.tracker.sentSincePing().Messages > 0 {
		c.requestPing()
	}
}
