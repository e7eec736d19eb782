package guard

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/lines"
	"vigil/internal/client/takeback"
)

// heldWrites has data of nats.go that the socket has not accepted: writes on a stale or lost connection, and what
// nats.go had only buffered when it closed the connection. If the connection becomes alive again, the guard writes the
// data to its socket. If the connection is lost, the guard publishes the messages in the data on the next one.
type heldWrites struct {
	mu sync.Mutex

	// Guarded by mu.
	data []byte
	// If the socket has accepted only the first part of an operation, data begins with the rest of that operation, and
	// restLen is the length of the rest. Else it is 0.
	restLen int
	// head is the first part of that operation, which the socket has accepted.
	head []byte
}

// maxHold is how long a write waits for a stale connection to become alive or to end, if its data cannot be held or too
// much is held already. nats.go keeps its lock for the same time while it dials.
const maxHold = 2 * time.Second

// startHolding makes writes go to held, also a write that is blocked now.
func (c *conn) startHolding() {
	c.holding.Store(true)
	c.interrupted.Store(true)
	_ = c.Conn.SetWriteDeadline(time.Unix(1, 0)) // ends a blocked write
}

// awaitHeldSpace delays a write while too much data is held. In the first MaxSearch of the stale time, it waits only for
// maxHold, so that Close gets nats.go's lock. Later it acts as a full socket: it fails at nats.go's deadline.
func (c *conn) awaitHeldSpace() error {
	s := c.stale.Load()
	if s == nil || !c.isHeldFull() {
		return nil
	}
	if time.Since(s.loss.At) < lines.MaxSearch {
		c.awaitEndOfStale(s, maxHold)
		return nil
	}
	if isOver := c.awaitEndOfStale(s, c.untilWriteDeadline()); !isOver {
		return os.ErrDeadlineExceeded
	}
	return nil
}

// delayIfStale is called after a write to the socket. If that data is probably lost, it delays the next messages, so that
// most of them use the next connection. The delay must not make nats.go's write time out: TLS could not continue then.
func (c *conn) delayIfStale() {
	if s := c.stale.Load(); s != nil && s.delaysWrites && c.untilWriteDeadline() > 2*maxHold {
		c.awaitEndOfStale(s, maxHold)
	}
}

func (c *conn) untilWriteDeadline() time.Duration {
	if deadline := c.writeDeadline.Load(); deadline != 0 {
		return time.Until(time.Unix(0, deadline))
	}
	return math.MaxInt64
}

// awaitEndOfStale waits until the connection is alive again or has ended. It returns false after timeout.
func (c *conn) awaitEndOfStale(s *staleness, timeout time.Duration) (isOver bool) {
	select {
	case <-s.aliveAgain:
	case <-c.ended:
	case <-time.After(timeout):
		return false
	}
	return true
}

// hold adds b[written:] to the held data; the socket has accepted the bytes before. hold returns false if writes are
// no longer held. The caller must then write to the socket.
func (c *conn) hold(b []byte, written int) bool {
	if c.stale.Load() == nil {
		c.release(time.Time{})
	}
	h := &c.held
	h.mu.Lock()
	defer h.mu.Unlock()
	if !c.holding.Load() {
		return false
	}
	h.addLocked(b, written)
	return true
}

// add adds b, of which the socket has accepted the first written bytes.
func (h *heldWrites) add(b []byte, written int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addLocked(b, written)
}

func (h *heldWrites) addLocked(b []byte, written int) {
	h.data = append(h.data, b...)
	h.dropSent(written)
}

// holdsData reports whether the next connection may have messages of c to send.
func (c *conn) holdsData() bool {
	c.held.mu.Lock()
	defer c.held.mu.Unlock()
	return len(c.held.data) > 0 || len(c.published.takenBackMessages()) > 0
}

// isHeldFull reports whether more data is held than nats.go would buffer while it reconnects.
func (c *conn) isHeldFull() bool {
	c.held.mu.Lock()
	defer c.held.mu.Unlock()
	return len(c.held.data) > cmp.Or(c.guard.hooks.options.ReconnectBufSize, nats.DefaultReconnectBufSize)
}

// release writes the held data to the socket. If that succeeds, later writes are no longer held. If the connection
// becomes stale again meanwhile, a deadline ends the write, and the rest of the data stays held.
func (c *conn) release(deadline time.Time) {
	h := &c.held
	h.mu.Lock()
	defer h.mu.Unlock()
	if !c.holding.Load() {
		return
	}
	_ = c.Conn.SetWriteDeadline(deadline)
	n, err := c.writeSocket(h.data)
	h.dropSent(n)
	switch {
	case err == nil:
		h.data = nil
		c.holding.Store(false)
	case !errors.Is(err, os.ErrDeadlineExceeded):
		_ = c.closeOnError(err)
	}
}

// dropSent removes the first n bytes, which the socket has accepted, and sets restLen and head.
func (h *heldWrites) dropSent(n int) {
	start, end := 0, h.restLen
	for end < n { // find the operation that contains the last of these bytes
		length, _ := takeback.Operation(h.data[end:])
		start, end = end, end+length
		h.head = nil
	}
	h.head = append(h.head, h.data[start:n]...)
	if h.data, h.restLen = h.data[n:], end-n; h.restLen == 0 {
		h.head = nil
	}
}

// unsent returns the messages that were taken back or are held on c and on earlier connections, the oldest first. A message of which only
// the first part was sent is included, because the server cannot have it.
func (c *conn) unsent() (all []byte) {
	if c == nil {
		return nil
	}
	all = append(c.previous.unsent(), c.published.takenBackMessages()...)
	h := &c.held
	h.mu.Lock()
	defer h.mu.Unlock()
	for data := slices.Concat(h.head, h.data); len(data) > 0; {
		length, publishes := takeback.Operation(data)
		if publishes {
			all = append(all, data[:length]...)
		}
		data = data[length:]
	}
	return all
}

// sendUnsent publishes the messages that were held on earlier connections. It is called before each write; next is the
// data of that write. After the login, nats.go first writes its subscriptions, one in each write, and then the
// messages from its reconnect buffer. The held messages are older than the buffered ones. So sendUnsent sends them
// after the subscriptions and before that buffer.
func (c *conn) sendUnsent(next []byte) error {
	length, _ := takeback.Operation(next)
	subscribes := bytes.HasPrefix(next, []byte("SUB ")) || bytes.HasPrefix(next, []byte("UNSUB "))
	if !c.loginTried.Load() || subscribes && length == len(next) {
		return nil
	}
	data := c.previous.unsent()
	c.previous = nil
	if !c.plain.Load() {
		return nil
	}
	data = c.dropUnsupported(data)
	if len(data) == 0 {
		return nil
	}
	c.writtenBytes.Add(int64(len(data)))
	n, err := c.writeSocket(data)
	if err != nil {
		c.held.add(data, n)                         // for the next connection
		if errors.Is(err, os.ErrDeadlineExceeded) { // close the connection: later writes must not overtake the rest
			err = fmt.Errorf("write timeout after %d of %d bytes", n, len(data))
		}
	}
	return err
}
