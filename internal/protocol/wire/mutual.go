package wire

//vigil:pure

import (
	"strconv"
	"time"
)

// AppendPing appends a PING with an argument. age is the time since the sender of the PING last
// received data from the other end.
func AppendPing(dst []byte, age time.Duration) []byte {
	dst = append(dst, "PING "...)
	dst = strconv.AppendInt(dst, max(age.Milliseconds(), 0), 10)
	return append(dst, crlf...)
}

// ParsePing returns the time in the argument of a PING. ok is false for an empty argument, and for
// anything but a number with at most twelve digits.
func ParsePing(arg []byte) (age time.Duration, ok bool) {
	if len(arg) == 0 || len(arg) > 12 {
		return 0, false
	}
	ms := int64(0)
	for _, c := range arg {
		if !isDigit(c) {
			return 0, false
		}
		ms = 10*ms + int64(c-'0')
	}
	return time.Duration(ms) * time.Millisecond, true
}
