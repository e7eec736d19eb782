package wire

import (
	"io"
	"slices"
)

// Reader reads one operation at a time from a connection. It is for handshakes and tools. The broker and the clients
// handle all operations of a read together, and use the Parser themselves.
type Reader struct {
	Parser Parser
	// Hub, if set, is used in place of Parser, for a leaf connection.
	Hub *HubParser
	// From may be replaced between two operations, for example after a TLS handshake.
	From io.Reader

	buf   []byte
	start int // buf[start:] is not parsed yet
}

// minRead is the least free space for a read.
const minRead = 4096

// Next waits for the next operation. The slices in op are valid until the next call.
func (r *Reader) Next(op *Op) error {
	for {
		n, err := r.parse(op)
		if err != nil {
			return err
		}
		r.start += n
		switch {
		case n == 0:
			if err := r.fill(); err != nil {
				return err
			}
		case op.Kind != None:
			return nil
		}
	}
}

func (r *Reader) parse(op *Op) (int, error) {
	if r.Hub != nil {
		return r.Hub.Next(r.Unread(), op)
	}
	return r.Parser.Next(r.Unread(), op)
}

// Unread returns the bytes that were read after the last operation.
func (r *Reader) Unread() []byte { return r.buf[r.start:] }

// fill reads at least one more byte. The parser's limits also limit the buffer.
func (r *Reader) fill() error {
	if r.start > 0 {
		r.buf, r.start = r.buf[:copy(r.buf, r.Unread())], 0
	}
	r.buf = slices.Grow(r.buf, minRead)
	n, err := io.ReadAtLeast(r.From, r.buf[len(r.buf):cap(r.buf)], 1)
	r.buf = r.buf[:len(r.buf)+n]
	return err
}
