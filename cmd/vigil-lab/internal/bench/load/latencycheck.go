package load

import (
	"bytes"
	"fmt"
	"time"
)

// latencyChecker is a checker that also measures the latency of the messages. Their payload begins with the time when they
// were due to be published, in microseconds since the start of the round.
type latencyChecker struct {
	// Fixed after construction.
	want       []byte // the expected delivery; the time in it is not compared
	timeOffset int    // where the time begins in a delivery
	now        func() time.Duration
	seconds    []Histogram // one for every second of the round, and one for all other times

	checked int64
}

// timeDigits is the number of digits of a time.
const timeDigits = numberDigits

// NewLatencyChecker returns a checker for copies of delivery, whose payload has size bytes and begins with the time of
// PutTime. now returns the time since the start of the round. The checker adds each latency to the histogram of the second
// in which the message arrived. The last histogram is for messages that arrived before or after the round.
func NewLatencyChecker(delivery []byte, size int, now func() time.Duration, seconds []Histogram) Checker {
	return &latencyChecker{want: delivery, timeOffset: len(delivery) - size - len("\r\n"), now: now, seconds: seconds}
}

// PutTime writes the time when a message is due to the start of its payload. A time before the round counts as 0.
func PutTime(payload []byte, due time.Duration) {
	putDigits(payload[:timeDigits], int(max(due, 0)/time.Microsecond))
}

func (s *latencyChecker) count() int64    { return s.checked }
func (s *latencyChecker) firstByte() byte { return s.want[0] }

func (s *latencyChecker) check(b []byte) (n int, err error) {
	now := s.now()
	second := int(now / time.Second)
	if now < 0 || second >= len(s.seconds) {
		second = len(s.seconds) - 1 // before and after the round
	}
	end := s.timeOffset + timeDigits
	for len(b)-n >= len(s.want) && b[n] == s.want[0] {
		frame := b[n : n+len(s.want)]
		if !bytes.Equal(frame[:s.timeOffset], s.want[:s.timeOffset]) || !bytes.Equal(frame[end:], s.want[end:]) {
			return n, &deliveryError{number: s.checked, got: Clip(frame), want: Clip(s.want)}
		}
		published, err := readDigits(frame[s.timeOffset:end])
		if err != nil {
			return n, fmt.Errorf("delivery %d: %w", s.checked, err)
		}
		s.seconds[second].Add(now - time.Duration(published)*time.Microsecond)
		s.checked++
		n += len(frame)
	}
	return n, nil
}
