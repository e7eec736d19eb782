package guard

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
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

const (
	// If the kernel has more than maxUnsent unsent bytes, writes are held. A write to the socket could soon be
	// blocked, and would keep nats.go's lock, which Publish, Close and other methods need.
	maxUnsent = 64 << 10
	// maxHold is how long a write waits for the connection to become alive before its data is held. It waits only in
	// two cases: with TLS or a WebSocket, because held messages cannot be sent on another connection, and if too much
	// data is held already. nats.go keeps its lock for the same time while it dials.
	maxHold = 2 * time.Second
)

// holdIfBlocked starts to hold writes if the server's kernel does not acknowledge data, or if the queue in our kernel
// is long. A proxy may acknowledge data for a dead server. So behind one, writes are held if they can be sent on another
// connection.
func (c *conn) holdIfBlocked(cause connection.Cause, tcp connection.TCPEvidence, hasProxy bool) {
	acknowledges := cause == connection.CauseFrozen || cause == connection.CauseNotReading // the server's kernel does
	retransmitting := tcp.Unacked != 0 && tcp.Backoff != 0
	mayBlock := !acknowledges || retransmitting || tcp.Unsent > maxUnsent
	mayGetLost := hasProxy && c.plain.Load()
	if !mayBlock && !mayGetLost && !c.holding.Load() {
		return
	}
	c.holding.Store(true)
	c.interrupted.Store(true)
	_ = c.Conn.SetWriteDeadline(time.Unix(1, 0)) // ends a blocked write
}

// hold adds b[written:] to the held data; the socket has accepted the bytes before. hold returns false if writes are
// no longer held. The caller must then write to the socket.
func (c *conn) hold(b []byte, written int) bool {
	s := c.stale.Load()
	if s == nil {
		c.release()
		return false
	}
	if !c.plain.Load() || c.isHeldFull() {
		select {
		case <-s.aliveAgain:
		case <-c.ended:
		case <-time.After(maxHold):
		}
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
	return len(c.held.data) > 0
}

// isHeldFull reports whether more data is held than nats.go would buffer while it reconnects.
func (c *conn) isHeldFull() bool {
	c.held.mu.Lock()
	defer c.held.mu.Unlock()
	return len(c.held.data) > cmp.Or(c.guard.hooks.options.ReconnectBufSize, nats.DefaultReconnectBufSize)
}

// release writes the held data to the socket. If that succeeds, later writes are no longer held. If the connection
// becomes stale again meanwhile, a deadline ends the write, and the rest of the data stays held.
func (c *conn) release() {
	h := &c.held
	h.mu.Lock()
	defer h.mu.Unlock()
	if !c.holding.Load() {
		return
	}
	_ = c.Conn.SetWriteDeadline(time.Time{})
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
		length, _ := operation(h.data[end:])
		start, end = end, end+length
		h.head = nil
	}
	h.head = append(h.head, h.data[start:n]...)
	if h.data, h.restLen = h.data[n:], end-n; h.restLen == 0 {
		h.head = nil
	}
}

// unsent returns the messages that are held on c and on earlier connections, the oldest first. A message of which only
// the first part was sent is included, because the server cannot have it.
func (c *conn) unsent() (all []byte) {
	if c == nil {
		return nil
	}
	all = c.previous.unsent()
	h := &c.held
	h.mu.Lock()
	defer h.mu.Unlock()
	for data := slices.Concat(h.head, h.data); len(data) > 0; {
		length, publishes := operation(data)
		if publishes {
			all = append(all, data[:length]...)
		}
		data = data[length:]
	}
	return all
}

// operation returns the length of the first operation of the NATS protocol in data, and whether it publishes a
// message.
func operation(data []byte) (length int, publishes bool) {
	end := bytes.IndexByte(data, '\n') + 1
	if end == 0 {
		return len(data), false
	}
	line := bytes.TrimRight(data[:end], "\r\n")
	if !bytes.HasPrefix(line, []byte("PUB ")) && !bytes.HasPrefix(line, []byte("HPUB ")) {
		return end, false
	}
	size, err := strconv.ParseUint(string(line[bytes.LastIndexByte(line, ' ')+1:]), 10, 31)
	if length = end + int(size) + len("\r\n"); err != nil || length > len(data) {
		return len(data), false
	}
	return length, true
}

// sendUnsent publishes the messages that were held on earlier connections. It is called before each write; next is the
// data of that write. After the login, nats.go first writes its subscriptions, one in each write, and then the
// messages from its reconnect buffer. The held messages are older than the buffered ones. So sendUnsent sends them
// after the subscriptions and before that buffer.
func (c *conn) sendUnsent(next []byte) error {
	length, _ := operation(next)
	subscribes := bytes.HasPrefix(next, []byte("SUB ")) || bytes.HasPrefix(next, []byte("UNSUB "))
	if !c.loginTried.Load() || subscribes && length == len(next) {
		return nil
	}
	data := c.previous.unsent()
	c.previous = nil
	if !c.plain.Load() || len(data) == 0 {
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
