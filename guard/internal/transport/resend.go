package transport

import (
	"bytes"
	"time"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
	"vigil/internal/client/takeback"
)

// bufferState describes nats.go's write buffer. nats.go collects published messages there, and
// drops them if it loses the connection before the next write.
type bufferState uint32

const (
	bufferUnsent     bufferState = iota // the socket has none of its data
	bufferPartlySent                    // the socket has a part, but the buffer still has all
	bufferKept                          // keepUnflushed has copied it; this state is final
)

// keepUnflushed adds nats.go's buffer to the held data. Close calls it.
func (c *Conn) keepUnflushed() {
	// If a write has failed in the middle, nats.go calls Close before it empties the buffer.
	// Keeping the buffer now would send a part of it twice. nats.go calls Close again afterwards.
	wasPartlySent := c.out.buffer.change(bufferPartlySent, bufferUnsent)
	if wasPartlySent {
		return
	}
	nc := c.client.Conn()
	// nats.go holds its lock if it closes a transport to reconnect. After the program's Close, it
	// may not hold it, and no next transport needs the buffer.
	natsHoldsLock := nc != nil && !c.client.IsClosed() && !c.end.isFinal.Load()
	if !natsHoldsLock || !c.CanResend() {
		return
	}
	isFirst := c.out.buffer.change(bufferUnsent, bufferKept)
	if isFirst {
		c.out.held.add(natsprivate.UnflushedLocked(nc), 0)
	}
}

// CanResend reports whether c keeps unsent messages for a next transport.
func (c *Conn) CanResend() bool { return c.IsPlain() && c.client.hasReconnectBuffer() }

// TakeOverLocked closes the transport before c, and takes over its unsent messages. nats.go must
// hold its lock.
func (c *Conn) TakeOverLocked(previous *Conn) {
	c.out.previous = previous.out.previous
	hasUnsent := previous.out.held.size() > 0 || len(previous.out.published.takenBackMessages()) > 0
	if hasUnsent && previous.CanResend() {
		c.out.previous = previous
	}
	previous.Close() // nats.go leaves it open if its login failed during a reconnect
}

// unsent returns the messages that were taken back or are held, on c and on earlier transports, the
// oldest first.
func (c *Conn) unsent() (all []byte) {
	if c.out.previous != nil {
		all = c.out.previous.unsent()
	}
	all = append(all, c.out.published.takenBackMessages()...)
	return c.out.held.appendMessages(all)
}

// mustResendBefore reports whether the messages of earlier transports are due before the next
// write. After the login, nats.go first writes its subscriptions, one in each write, and then its
// reconnect buffer. The unsent messages belong between them: they are older than the buffered ones,
// and their replies need the subscriptions.
func (c *Conn) mustResendBefore(next []byte) bool {
	if c.out.previous == nil || !c.HasTriedLogin() {
		return false
	}
	length, _ := takeback.Operation(next)
	subscribes := bytes.HasPrefix(next, []byte("SUB ")) || bytes.HasPrefix(next, []byte("UNSUB "))
	restoresSubscription := subscribes && length == len(next)
	return !restoresSubscription
}

// resend publishes the messages of earlier transports.
func (c *Conn) resend() error {
	data := c.out.previous.unsent()
	c.out.previous = nil
	if !c.IsPlain() { // EventResumed counts them as unconfirmed
		return nil
	}
	data = c.dropUnsupported(data)
	if len(data) == 0 {
		return nil
	}
	c.out.bytes.Add(int64(len(data)))
	n, err := c.writeSocket(data)
	if err == nil {
		return nil
	}
	c.out.held.add(data, n)
	if isTimeout(err) { // later writes must not overtake the rest
		return errCutWrite(n, len(data))
	}
	return err
}

// dropUnsupported returns the messages that the server of c accepts, and reports the others. At the
// error for one of those, nats.go would close the connection for good.
func (c *Conn) dropUnsupported(messages []byte) []byte {
	kept, dropped, why := withoutUnsupported(messages, c.login.info)
	if dropped.Messages > 0 {
		c.host.Emit(connection.Event{
			Kind:    connection.EventDropped,
			At:      time.Now(),
			Server:  c.Server().Name,
			Dropped: dropped,
			Err:     why,
		})
	}
	return kept
}
