package consumer

import "strconv"

// decimalWriter formats numbers of which most differ from the previous one only in the last two digits, such as the
// sequences of a consumer's deliveries. It keeps the other digits.
type decimalWriter struct {
	hundreds uint64
	digits   []byte // of hundreds
}

// append does the same as strconv.AppendUint with base 10.
func (w *decimalWriter) append(b []byte, n uint64) []byte {
	if n < 10 {
		return append(b, '0'+byte(n))
	}
	if hundreds := n / 100; hundreds > 0 {
		if hundreds != w.hundreds {
			w.hundreds, w.digits = hundreds, strconv.AppendUint(w.digits[:0], hundreds, 10)
		}
		b = append(b, w.digits...)
	}
	rest := byte(n % 100)
	return append(b, '0'+rest/10, '0'+rest%10)
}
