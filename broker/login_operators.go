package broker

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

// trustedOperator has the claims in an operator's JWT that are needed to report its expiry.
type trustedOperator struct {
	Key     string `json:"sub"`
	Name    string `json:"name"`
	Expires int64  `json:"exp"` // Unix time in seconds; 0 means never
}

// operatorsOf returns the operators of a Login, except those without a JWT.
func operatorsOf(l Login) []trustedOperator {
	login, ok := l.(operatorLogin)
	if !ok {
		return nil
	}
	_, claims := login.Operators()
	operators := make([]trustedOperator, len(claims))
	for i := range claims {
		_ = json.Unmarshal(claims[i], &operators[i]) // the Login has encoded the same types
	}
	return operators
}

func (o trustedOperator) hasExpired(now time.Time) bool {
	return o.Expires > 0 && o.Expires <= now.Unix()
}

func (o trustedOperator) expiry() time.Time { return time.Unix(o.Expires, 0).UTC() }

// operatorProblem describes the operators if all of them have expired. Otherwise it returns "".
func operatorProblem(operators []trustedOperator, now time.Time) string {
	var problems []string
	for _, o := range operators {
		if !o.hasExpired(now) {
			return ""
		}
		problems = append(problems, fmt.Sprintf("the JWT of operator %s expired at %s", o.Key, o.expiry().Format(time.RFC3339)))
	}
	return strings.Join(problems, "; ")
}

// operatorWatch logs each operator that expires. Logins continue, because a refusal would lock out all clients at once.
type operatorWatch struct {
	log      *slog.Logger
	settings *liveSettings
	reloaded chan struct{} // has a buffer of one
}

// run checks the operators until done is closed.
func (w *operatorWatch) run(done <-chan struct{}) {
	logged := make(map[trustedOperator]bool)
	for {
		now := time.Now()
		next := now.Add(time.Minute) // a timer does not follow a change of the wall clock
		for _, o := range operatorsOf(w.settings.cfg().Login) {
			switch {
			case logged[o]:
			case o.hasExpired(now):
				logged[o] = true
				w.log.Warn("the JWT of an operator has expired: logins continue, but a reload or restart needs a new JWT",
					"operator", o.Key, "name", o.Name, "expired", o.expiry())
			case o.hasExpired(next):
				next = o.expiry()
			}
		}
		select {
		case <-time.After(time.Until(next)):
		case <-w.reloaded:
		case <-done:
			return
		}
	}
}

// wake makes run read the settings again.
func (w *operatorWatch) wake() {
	select {
	case w.reloaded <- struct{}{}:
	default:
	}
}
