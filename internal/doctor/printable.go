package doctor

//vigil:pure

import (
	"strconv"
	"strings"
)

// maxLabel is the maximum length of a longer text, in characters.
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

// maxOnPage is the maximum length of a name or subject on the web page, in characters.
const maxOnPage = 256

// onPage is like printable, for the web page. It has room for long names, and leaves a backslash as it is.
func onPage(text string) string {
	return strings.ReplaceAll(printableUpTo(text, maxOnPage), `\\`, `\`)
}

// keyLength is the length of a public key, or of a server's ID.
const keyLength = 56

// shortServerName returns the server's name. If the name is a generated ID, which has 56 characters and
// begins with N, it returns only the first 8.
func shortServerName(name string) string {
	if len(name) == keyLength && name[0] == 'N' {
		return name[:8] + "…"
	}
	return printable(name)
}
