package doctor

//vigil:pure

import (
	"strconv"
	"strings"
)

// maxLabel is the maximum length of a longer text, or of a name or subject on the page, in characters.
const maxLabel = 100

// maxName is the maximum length of a name, in characters.
const maxName = 40

// printable makes a text that a client chose safe to print. The result is one line without control
// characters, at most maxName characters long.
func printable(text string) string { return printableUpTo(text, maxName) }

// printableUpTo is like printable, but max is the maximum length.
func printableUpTo(text string, max int) string {
	if len(text) > max {
		if runes := []rune(text); len(runes) > max {
			text = string(runes[:max-1]) + "…"
		}
	}
	quoted := strconv.Quote(text)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

// shortServerName returns the server's name. If the name is a generated ID, which has 56 characters and
// begins with N, it returns only the first 8.
func shortServerName(name string) string {
	if len(name) == 56 && name[0] == 'N' {
		return name[:8] + "…"
	}
	return printable(name)
}
