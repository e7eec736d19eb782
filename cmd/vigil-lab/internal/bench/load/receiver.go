package load

import (
	"bytes"
	"fmt"
)

// ReadSize is the size of a subscriber's read buffer, in bytes.
const ReadSize = 256 << 10

// maxControl limits the length of an operation that is not a delivery, in bytes.
const maxControl = 64 << 10

// Receiver reads a connection and checks the received data. Only one goroutine may use it.
type Receiver struct {
	Conn    *Conn
	dialect Dialect
	checker Checker

	buf      []byte
	buffered int // bytes in buf that are not checked yet
}

// NewReceiver takes over a connection. It first checks the bytes that c.Lines has already buffered. They contain no
// delivery, because publishing begins after all subscribers have subscribed.
func NewReceiver(c *Conn, d Dialect, check Checker) (*Receiver, error) {
	r := &Receiver{Conn: c, dialect: d, checker: check, buf: make([]byte, ReadSize)}
	ahead, err := c.Lines.Peek(c.Lines.Buffered())
	if err != nil {
		return nil, err
	}
	r.buffered = copy(r.buf, ahead)
	_, err = r.checkRead()
	return r, err
}

// Read reads once from the connection, checks the data, and returns how many more deliveries are complete.
func (r *Receiver) Read() (deliveries int64, err error) {
	n, err := r.Conn.Read(r.buf[r.buffered:])
	if err != nil {
		return 0, NoEOF(err)
	}
	r.buffered += n
	return r.checkRead()
}

// checkRead checks the bytes in buf, and keeps an incomplete operation for the next call. It returns how many more
// deliveries are complete.
func (r *Receiver) checkRead() (deliveries int64, err error) {
	before := r.checker.count()
	used := 0
	for used < r.buffered {
		n, err := r.checker.check(r.buf[used:r.buffered])
		if err != nil {
			return 0, err
		}
		used += n
		if used == r.buffered || r.buf[used] == r.checker.firstByte() { // nothing remains, or an incomplete delivery
			break
		}
		n, err = r.handleControl(r.buf[used:r.buffered])
		if err != nil {
			return 0, err
		}
		if n == 0 {
			break
		}
		used += n
	}
	r.buffered = copy(r.buf, r.buf[used:r.buffered])
	return r.checker.count() - before, nil
}

// handleControl handles an operation that is not a delivery, and returns its length, or 0 if it is incomplete.
func (r *Receiver) handleControl(b []byte) (n int, err error) {
	end := bytes.IndexByte(b, '\n')
	if end < 0 {
		if len(b) > maxControl {
			return 0, fmt.Errorf("a line without end: %q", Clip(b))
		}
		return 0, nil
	}
	answer, err := r.dialect.Control(b[:end+1])
	if err != nil {
		return 0, err
	}
	if answer != "" {
		// Publishers may write at the same time. A net.Conn does not mix their writes.
		err = r.Conn.WriteString(answer)
	}
	return end + 1, err
}
