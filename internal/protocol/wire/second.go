package wire

import (
	"fmt"
	"strings"
)

// A client that subscribes at two servers marks its second connection, so that monitoring can count it as one subscriber.
// The name stays as it is, because auth callouts and dashboards rely on it. Vigil's clients mark the version. nats.go does
// not allow that, so the guard numbers its subscriptions from SecondSIDs.

// SecondSIDs comes before the first sid of the guard's second connection. Each message repeats its sid, so it is short.
const SecondSIDs = 970_000_000

// IsSecondSID reports whether a sid is one of the ten million after SecondSIDs.
func IsSecondSID(sid string) bool { return len(sid) == 9 && strings.HasPrefix(sid, "97") }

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
	field, rest, _ := strings.CutLast(marked, secondMark)
	first, isClosed := strings.CutSuffix(rest, ")")
	if !isClosed || !strings.Contains(first, ":") {
		return marked, ""
	}
	return strings.TrimSuffix(field, " "), first
}
