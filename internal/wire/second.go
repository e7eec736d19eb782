package wire

import (
	"fmt"
	"strings"
)

// A client that subscribes at two servers marks its second connection, so that monitoring can count it as one subscriber.
// The guard marks the name, because nats.go offers no other field. Vigil's clients mark the version: their second
// connection can become the only one, and must then have the program's name.

const (
	secondMark = "(second to "
	// shortIDLength keeps the mark readable. The IDs of servers are random, so their first characters are enough.
	shortIDLength = 10
)

// Short returns the text by which a mark refers to the connection, such as "NCXT4QZ7AB:12".
func (id ConnID) Short() string {
	return fmt.Sprintf("%.*s:%d", shortIDLength, id.ServerID, id.ClientID)
}

// MarkSecond appends a reference to the client's first connection to a field of CONNECT.
func MarkSecond(field string, first ConnID) string {
	if field != "" {
		field += " "
	}
	return field + secondMark + first.Short() + ")"
}

// CutSecond undoes MarkSecond. first has the form of [ConnID.Short]. It is "" without a mark.
func CutSecond(marked string) (field, first string) {
	i := strings.LastIndex(marked, secondMark)
	if i < 0 || !strings.HasSuffix(marked, ")") || !strings.Contains(marked[i:], ":") {
		return marked, ""
	}
	return strings.TrimSuffix(marked[:i], " "), marked[i+len(secondMark) : len(marked)-1]
}
