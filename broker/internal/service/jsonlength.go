package service

import "unicode/utf8"

// JSONLength returns the number of bytes that package json writes for a string, without the quotes. For invalid UTF-8,
// it is an upper bound: it counts the replacement character as escaped.
func JSONLength(text string) int {
	n := 0
	for i := 0; i < len(text); {
		if b := text[i]; b < utf8.RuneSelf {
			n += int(asciiLengths[b])
			i++
			continue
		}
		r, size := utf8.DecodeRuneInString(text[i:])
		if isInvalid := size == 1; isInvalid || r == '\u2028' || r == '\u2029' {
			n += longEscape
		} else {
			n += size
		}
		i += size
	}
	return n
}

const shortEscape, longEscape = 2, 6 // as in \n and \u003e

// asciiLengths has the length of each ASCII character in JSON.
var asciiLengths = func() (lengths [utf8.RuneSelf]uint8) {
	for b := range lengths {
		lengths[b] = 1
		if b < ' ' || b == '<' || b == '>' || b == '&' {
			lengths[b] = longEscape
		}
	}
	for _, b := range "\"\\\b\f\n\r\t" {
		lengths[b] = shortEscape
	}
	return lengths
}()
