package client

import (
	"math"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// chunk has complete operations. The client sends them with one call of Write.
type chunk struct {
	buf      []byte
	tally    connection.Tally // the messages in buf
	longest  messageLine      // the longest control line of a message in buf: see linelimit.go
	pings    []ping           // the PINGs in buf, in order
	receipts []placedReceipt  // in order
	since    time.Time        // the messages began to wait for a connection at this time or later; zero while connected
}

// ping is a PING that waits to be sent.
type ping struct {
	before  connection.Tally // the messages before it in its chunk
	done    chan<- error     // receives nil for a PONG, or an error if none will arrive; may be nil
	longest messageLine      // the longest control line before it in its chunk
}

func (c *chunk) reset() {
	c.buf, c.tally, c.longest, c.since = c.buf[:0], connection.Tally{}, messageLine{}, time.Time{}
	clear(c.pings)
	clear(c.receipts)
	c.pings, c.receipts = c.pings[:0], c.receipts[:0]
}

// keepUnwritten removes the PINGs, and the messages that were written completely. written is the number of bytes of the
// chunk that were written. If only a part of a message was written, the server cannot have handled it, so the whole
// message is kept.
func (c *chunk) keepUnwritten(written int) {
	c.keep(func(end int) bool { return end > written })
}

// countUnwritten counts the messages that keepUnwritten would keep.
func (c *chunk) countUnwritten(written int) (t connection.Tally) {
	c.each(func(start, end int, _ *wire.Op) {
		if end > written {
			t.Messages++
			t.Bytes += int64(end - start)
		}
	})
	return t
}

// keep removes the PINGs, and the messages for which want returns false. The argument of want is the offset of the
// message's end.
func (c *chunk) keep(want func(end int) bool) {
	kept, tally, longest := c.buf[:0], connection.Tally{}, messageLine{}
	var receipts []placedReceipt
	c.eachWithReceipt(func(start, end int, op *wire.Op, r *Receipt) {
		if want(end) {
			if size := lengthOf(op); size > longest.size {
				longest = messageLine{size, len(kept)}
			}
			kept = append(kept, c.buf[start:end]...)
			tally.Messages++
			tally.Bytes += int64(end - start)
			if r != nil {
				receipts = append(receipts, placedReceipt{r, tally})
			}
		}
	})
	c.buf, c.tally, c.longest, c.receipts, c.pings = kept, tally, longest, receipts, nil
}

// each calls f with every message, and the offsets of its start and end. f may overwrite the bytes before end.
func (c *chunk) each(f func(start, end int, op *wire.Op)) {
	p := wire.Parser{MaxControlLine: math.MaxInt32, MaxPayload: math.MaxInt32}
	var op wire.Op
	for offset, buf := 0, c.buf; offset < len(buf); {
		n, err := p.Next(buf[offset:], &op)
		if err != nil || n == 0 {
			break // impossible: chunks have complete operations
		}
		if op.Kind == wire.Pub || op.Kind == wire.HPub {
			f(offset, offset+n, &op)
		}
		offset += n
	}
}

// eachWithReceipt is like each, and also passes the receipt of the message, or nil.
func (c *chunk) eachWithReceipt(f func(start, end int, op *wire.Op, r *Receipt)) {
	receipts, count := c.receipts, int64(0)
	c.each(func(start, end int, op *wire.Op) {
		count++
		var r *Receipt
		if len(receipts) > 0 && receipts[0].place.Messages == count {
			r, receipts = receipts[0].Receipt, receipts[1:]
		}
		f(start, end, op, r)
	})
}

// messageLine is the longest control line of the messages in a chunk.
type messageLine struct {
	size   int // as controlLine.size
	offset int // offset of its message in the chunk
}

// lengthOfPub returns the size of the line that publishes a message, given the sizes of its parts.
func lengthOfPub(subject, reply, header, payload int) int {
	n := subject + len(" ") + countDigits(header+payload)
	if reply > 0 {
		n += reply + len(" ")
	}
	if header > 0 {
		n += countDigits(header) + len(" ")
	}
	return n
}

// lengthOf returns the size of a message's control line.
func lengthOf(op *wire.Op) int {
	return lengthOfPub(len(op.Subject), len(op.Reply), op.HeaderLen, len(op.Payload()))
}

// countDigits returns the number of decimal digits of n.
func countDigits(n int) int {
	d := 1
	for ; n >= 10; n /= 10 {
		d++
	}
	return d
}
