package load

import (
	"bytes"
	"fmt"
	"strings"
)

// idChecker is the checker for a client that adds a Nats-Msg-Id header to every message. All other bytes are the same in
// every message. Each ID must be greater than the last one, as those of a Vigil publisher are. So the checker finds
// duplicates and messages in the wrong order.
type idChecker struct {
	frame    []byte // the last delivery; at the beginning, a delivery with the lowest possible ID
	idOffset int    // where the ID begins in frame
	checked  int64
}

// leastID is a UUID that is lower than all others.
const leastID = "00000000-0000-0000-0000-000000000000"

// newIDChecker returns a checker for deliveries of m with a Nats-Msg-Id header.
func newIDChecker(d Dialect, m Message) *idChecker {
	m.Header = "NATS/1.0\r\nNats-Msg-Id: " + leastID + "\r\n\r\n"
	frame := d.AppendDelivery(nil, m)
	return &idChecker{frame: frame, idOffset: strings.Index(string(frame), leastID)}
}

func (c *idChecker) count() int64    { return c.checked }
func (c *idChecker) firstByte() byte { return c.frame[0] }

func (c *idChecker) check(b []byte) (n int, err error) {
	last := c.frame[c.idOffset : c.idOffset+len(leastID)]
	for len(b)-n >= len(c.frame) && b[n] == c.firstByte() {
		got := b[n : n+len(c.frame)]
		id := got[c.idOffset : c.idOffset+len(leastID)]
		if bytes.Compare(id, last) <= 0 {
			return n, fmt.Errorf("delivery %d has the ID %q, after %q", c.checked, id, last)
		}
		copy(last, id) // last is a part of frame, so frame is now the expected delivery
		if !bytes.Equal(got, c.frame) {
			same := commonPrefix(got, c.frame)
			return n, &deliveryError{number: c.checked, offset: same, got: Clip(got[same:]), want: Clip(c.frame[same:])}
		}
		c.checked++
		n += len(c.frame)
	}
	return n, nil
}
