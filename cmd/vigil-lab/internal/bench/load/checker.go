package load

//vigil:pure

import (
	"bytes"
	"fmt"
)

// Checker checks the data that a subscriber receives.
type Checker interface {
	// check checks the start of b, and returns the number of bytes that are done. If n < len(b), then b[n] is the start
	// of an incomplete delivery, or of another operation.
	check(b []byte) (n int, err error)
	// count returns the number of complete deliveries.
	count() int64
	// firstByte returns the byte with which every delivery begins, and no other operation.
	firstByte() byte
}

// repeatChecker is the checker of measured rounds. In these rounds the same deliveries repeat, so all data of one read
// can be compared in one step. Every byte is compared, but a lost message and a duplicate of the next one look the same.
// In verifying rounds, numberChecker finds both.
type repeatChecker struct {
	// Fixed after construction.
	loop   []byte // the expected deliveries, which repeat from the beginning
	stride int    // size of a delivery, in bytes

	position int   // index in loop of the next expected byte
	checked  int64 // bytes
}

// minLoopSize is the minimum length of repeatChecker.loop, in bytes. It is the size of the read buffer, so a read needs
// only one or two comparisons.
const minLoopSize = 256 << 10

// NewDeliveryChecker returns a checker that expects this delivery over and over.
func NewDeliveryChecker(delivery []byte) (Checker, error) {
	return newRepeatChecker(delivery, len(delivery))
}

// newRepeatChecker returns a checker that expects these deliveries over and over. Each has stride bytes.
func newRepeatChecker(deliveries []byte, stride int) (*repeatChecker, error) {
	if stride <= 0 || len(deliveries) == 0 || len(deliveries)%stride != 0 {
		return nil, fmt.Errorf("bench: %d bytes are not a multiple of the delivery size %d", len(deliveries), stride)
	}
	loop := bytes.Repeat(deliveries, (minLoopSize+len(deliveries)-1)/len(deliveries))
	return &repeatChecker{loop: loop, stride: stride}, nil
}

// copy returns a checker that starts at the beginning and shares the bytes of t.
func (t *repeatChecker) copy() *repeatChecker { return &repeatChecker{loop: t.loop, stride: t.stride} }

func (t *repeatChecker) count() int64    { return t.checked / int64(t.stride) }
func (t *repeatChecker) firstByte() byte { return t.loop[0] }

func (t *repeatChecker) check(b []byte) (n int, err error) {
	for n < len(b) {
		length := min(len(b)-n, len(t.loop)-t.position)
		got, want := b[n:n+length], t.loop[t.position:t.position+length]
		if !bytes.Equal(got, want) {
			return t.mismatch(got, want, n)
		}
		n += t.advance(length)
	}
	return n, nil
}

// advance counts n correct bytes, and returns n.
func (t *repeatChecker) advance(n int) int {
	t.checked += int64(n)
	t.position += n
	if t.position == len(t.loop) {
		t.position = 0
	}
	return n
}

// mismatch counts the correct bytes of got before the first difference. If the difference is at the start of a delivery,
// another operation may begin there. Anywhere else it is an error. offset is the position of got in the
// argument of check. mismatch returns the results for check.
func (t *repeatChecker) mismatch(got, want []byte, offset int) (n int, err error) {
	same := commonPrefix(got, want)
	t.advance(same)
	if t.position%t.stride == 0 && got[same] != t.firstByte() {
		return offset + same, nil
	}
	return offset + same, &deliveryError{
		number: t.count(), offset: t.position % t.stride,
		got: Clip(got[same:]), want: Clip(t.loop[t.position:]),
	}
}

func commonPrefix(a, b []byte) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// deliveryError reports a delivery that differs from the expected one.
type deliveryError struct {
	number    int64 // number of complete deliveries before this one
	offset    int   // offset of the first wrong byte
	got, want []byte
}

func (e *deliveryError) Error() string {
	return fmt.Sprintf("delivery %d is wrong from byte %d on: got %q, want %q", e.number, e.offset, e.got, e.want)
}

// Clip returns a copy of the first bytes of b, for an error message.
func Clip(b []byte) []byte { return bytes.Clone(b[:min(len(b), 40)]) }
