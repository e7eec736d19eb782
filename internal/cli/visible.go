package cli

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Visible returns text that is safe to print on a terminal. A message from another program could
// otherwise clear the screen or change what the user sees. Visible replaces control characters, and
// characters that change the direction of text, by Go's escapes such as \x1b. JSON stays valid JSON.
func Visible(text string) string {
	first := strings.IndexFunc(text, isControl)
	if first < 0 && utf8.ValidString(text) {
		return text
	}
	var b strings.Builder
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case r == '\r' && strings.HasPrefix(text[i+1:], "\n"): // a line end of Windows
			b.WriteByte('\r')
		case r == utf8.RuneError && size == 1, r < ' ' && isControl(r):
			fmt.Fprintf(&b, `\x%02x`, text[i])
		case isControl(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteString(text[i : i+size])
		}
		i += size
	}
	return b.String()
}

// isControl reports whether r can control a terminal: the characters of C0 and C1 (ECMA-48) except
// line feeds and tabs, and the characters that change the direction of text (UAX #9).
func isControl(r rune) bool {
	switch {
	case r == '\n' || r == '\t':
		return false
	case r < ' ', r >= 0x7f && r <= 0x9f:
		return true
	}
	return r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069
}
