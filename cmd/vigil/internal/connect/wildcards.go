package connect

import (
	"fmt"
	"strings"
	"time"
)

// HintAtWildcards prints a hint for each subject with a wildcard of a shell, MQTT or AMQP. Such a subject is valid, but
// probably matches no message.
func (f *Flags) HintAtWildcards(subjects ...string) {
	for _, subject := range subjects {
		if token, found := FalseWildcard(subject); found {
			f.PrintNote(time.Now(), fmt.Sprintf(`hint: %q matches only itself; a wildcard is a whole token: `+
				`* for one token, > for the rest, as in "orders.>"`, token))
		}
	}
}

// FalseWildcard returns the first token of subject that only looks like a wildcard.
func FalseWildcard(subject string) (token string, found bool) {
	for token := range strings.SplitSeq(subject, ".") {
		isPartial := len(token) > 1 && strings.ContainsAny(token, "*>")
		levels := "/" + token + "/" // MQTT separates its levels with slashes
		if isPartial || strings.Contains(levels, "/#/") || strings.Contains(levels, "/+/") {
			return token, true
		}
	}
	return "", false
}
