package eventfilter

//vigil:pure

import (
	"errors"
	"slices"
	"strings"
	"time"

	"vigil/connection"
	"vigil/internal/base/clienterr"
)

// refusalAge is how long a refusal counts if it does not occur again. Its server may have left the list.
const refusalAge = time.Minute

// Reason chooses the error that explains best why attempts to connect fail. A refused login or certificate comes before
// any other failure: it still needs a remedy when all servers are back. The zero value has no error.
type Reason struct {
	latest  error
	refusal failure // the latest one
	next    string  // the server of the last EventRetrying, to which the Err of the following one belongs
}

type failure struct {
	server string
	err    error
	at     time.Time
}

// Add must get each event of a connection.
func (r *Reason) Add(e connection.Event) {
	switch e.Kind {
	case connection.EventConnected, connection.EventResumed:
		*r = Reason{}
	case connection.EventRetrying:
		server := r.next
		if loss, ok := errors.AsType[*connection.Loss](e.Err); ok && loss.Server != "" {
			server = loss.Server
		}
		r.next = e.Server
		r.AddFailure(server, e.Err, e.At)
	}
}

// AddFailure records a failed attempt at a server.
func (r *Reason) AddFailure(server string, err error, now time.Time) {
	r.latest = err
	switch {
	case isRefusal(err):
		r.refusal = failure{server, err, now}
	case server == r.refusal.server, errors.Is(err, clienterr.ErrAwaitsQueued):
		r.refusal = failure{}
	}
}

// KeepOnlyRefusal is called when a server answers. It may still refuse the login.
func (r *Reason) KeepOnlyRefusal() { r.latest = nil }

// Err returns the error to report, or nil.
func (r *Reason) Err(now time.Time) error {
	if r.refusal.err != nil && now.Sub(r.refusal.at) < refusalAge {
		return r.refusal.err
	}
	return r.latest
}

// refusalTexts are needed because nats.go and TLS alerts have no types for these errors. The last one is the guard's:
// before the first connection, it cannot read why TLS or the login has failed.
var refusalTexts = []string{
	"authorization violation", "authentication expired", "authentication revoked", "certificate", "the login has failed",
}

func isRefusal(err error) bool {
	if err == nil {
		return false
	}
	if _, isAuth := errors.AsType[*connection.AuthError](err); isAuth {
		return true
	}
	text := strings.ToLower(err.Error())
	return slices.ContainsFunc(refusalTexts, func(refusal string) bool { return strings.Contains(text, refusal) })
}
