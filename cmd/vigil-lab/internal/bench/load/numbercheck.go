package load

//vigil:pure

import (
	"bytes"
	"fmt"
)

// numberChecker is the checker of verifying rounds. Every payload begins with the numbers of its publisher and of the
// message. From these numbers, the checker computes the expected delivery and compares all bytes. The orderChecker then
// checks the numbers.
type numberChecker struct {
	// Fixed after construction.
	stride        int // size of a delivery, in bytes
	payloadOffset int // where the payload begins in a delivery
	// expect appends the expected delivery of a message.
	expect func(b []byte, publisher, sequence int) []byte
	first  byte          // the first byte of every delivery
	order  *orderChecker // shared by all subscribers
	member int           // the subscriber's index in order

	checked int64
	scratch []byte
}

func (v *numberChecker) count() int64    { return v.checked }
func (v *numberChecker) firstByte() byte { return v.first }

func (v *numberChecker) check(b []byte) (n int, err error) {
	for len(b)-n >= v.stride && b[n] == v.first {
		frame := b[n : n+v.stride]
		publisher, sequence, err := readNumber(frame[v.payloadOffset:])
		if err != nil {
			return n, fmt.Errorf("delivery %d, %q: %w", v.checked, Clip(frame), err)
		}
		v.scratch = v.expect(v.scratch[:0], publisher, sequence)
		if !bytes.Equal(frame, v.scratch) {
			same := commonPrefix(frame, v.scratch)
			return n, &deliveryError{number: v.checked, offset: same, got: Clip(frame[same:]), want: Clip(v.scratch[same:])}
		}
		if err := v.order.add(v.member, publisher, sequence); err != nil {
			return n, err
		}
		v.checked++
		n += v.stride
	}
	return n, nil
}
