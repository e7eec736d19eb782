package client

import (
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/search"
)

// The wait before the next attempt depends on the work that an attempt costs the server.
func TestOutcome(t *testing.T) {
	const at, late = time.Millisecond, 2 * time.Second
	refused := func(text string) *connection.Loss {
		return &connection.Loss{Cause: connection.CauseServerError, Text: text}
	}
	reset := &connection.Loss{Cause: connection.CauseReset, Err: syscall.ECONNRESET}
	for _, tc := range []struct {
		why  string
		end  attemptEnd
		want search.Outcome
	}{
		{"max_connections", attemptEnd{loss: refused("maximum connections exceeded"), took: at, info: true}, search.NoRoom},
		{"max_connections, on a busy machine", attemptEnd{loss: refused("maximum connections exceeded"), took: late, info: true}, search.NoRoom},
		{"max_connections, before TLS", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTLS, Err: &connection.TLSError{Err: errBeforeTLS}}, took: at, info: true}, search.NoRoom},
		{"max_connections, the error was lost", attemptEnd{loss: reset, took: at, info: true}, search.NoRoom},
		{"max_connections of an account", attemptEnd{loss: refused("maximum account active connections exceeded"), took: at, info: true}, search.Rejected},
		{"a user is missing", attemptEnd{loss: &connection.Loss{Cause: connection.CauseAuth, Text: "Authorization Violation"}, took: at, info: true}, search.Rejected},
		{"a certificate is refused", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTLS, Err: errors.New("unknown authority")}, took: at, info: true}, search.Rejected},
		{"a listener that resets", attemptEnd{loss: reset, took: at}, search.NotListening},
		{"a proxy that does not reach its server", attemptEnd{loss: &connection.Loss{Cause: connection.CauseClosed, Err: io.EOF}, took: late}, search.NoInfo},
		{"a process that is stopped", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTimeout, Err: errOverdue}, took: late}, search.NoInfo},
		{"no time for the login", attemptEnd{loss: &connection.Loss{Cause: connection.CauseAuth, Text: "Authentication Timeout"}, took: late, info: true}, search.Unfinished},
		{"no time for TLS", attemptEnd{loss: reset, took: late, info: true}, search.Unfinished},
		{"no time for TLS at Vigil's broker", attemptEnd{loss: reset, took: late, info: true, usesTLS: true, isVigil: true}, search.Unfinished},
		{"no time for TLS before INFO", attemptEnd{loss: reset, took: late, tlsFirst: true}, search.Unfinished},
		{"no time for a signature", attemptEnd{loss: reset, took: late, info: true, usesTLS: true}, search.UnfinishedTLS},
		{"no PONG", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTimeout, Err: errOverdue}, took: late, info: true}, search.Unfinished},
	} {
		if got := tc.end.outcome(); got != tc.want {
			t.Errorf("%s: outcome %d, want %d", tc.why, got, tc.want)
		}
	}
}
