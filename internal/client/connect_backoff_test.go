package client

import (
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"vigil/connection"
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
		want attemptResult
		most time.Duration
	}{
		{"max_connections", attemptEnd{loss: refused("maximum connections exceeded"), took: at, info: true}, noRoom, 4 * time.Second},
		{"max_connections, on a busy machine", attemptEnd{loss: refused("maximum connections exceeded"), took: late, info: true}, noRoom, 4 * time.Second},
		{"max_connections, before TLS", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTLS, Err: &connection.TLSError{Err: errBeforeTLS}}, took: at, info: true}, noRoom, 4 * time.Second},
		{"max_connections, the error was lost", attemptEnd{loss: reset, took: at, info: true}, noRoom, 4 * time.Second},
		{"max_connections of an account", attemptEnd{loss: refused("maximum account active connections exceeded"), took: at, info: true}, rejected, 10 * time.Second},
		{"a user is missing", attemptEnd{loss: &connection.Loss{Cause: connection.CauseAuth, Text: "Authorization Violation"}, took: at, info: true}, rejected, 10 * time.Second},
		{"a certificate is refused", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTLS, Err: errors.New("unknown authority")}, took: at, info: true}, rejected, 10 * time.Second},
		{"a listener that resets", attemptEnd{loss: reset, took: at}, notListening, 2 * time.Second},
		{"a proxy that does not reach its server", attemptEnd{loss: &connection.Loss{Cause: connection.CauseClosed, Err: io.EOF}, took: late}, noInfo, 2 * time.Second},
		{"a process that is stopped", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTimeout, Err: errOverdue}, took: late}, noInfo, 2 * time.Second},
		{"no time for INFO", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTimeout, Err: errLateInfo}, took: late, info: true}, infoLate, 4 * time.Second},
		{"no time for the login", attemptEnd{loss: &connection.Loss{Cause: connection.CauseAuth, Text: "Authentication Timeout"}, took: late, info: true}, unfinished, 15 * time.Second},
		{"no time for TLS", attemptEnd{loss: reset, took: late, info: true}, unfinished, 15 * time.Second},
		{"no time for TLS before INFO", attemptEnd{loss: reset, took: late, tlsFirst: true}, unfinished, 15 * time.Second},
		{"no time for a signature", attemptEnd{loss: reset, took: late, info: true, usesTLS: true}, unfinishedTLS, 15 * time.Second},
		{"no PONG", attemptEnd{loss: &connection.Loss{Cause: connection.CauseTimeout, Err: errOverdue}, took: late, info: true}, unfinished, 15 * time.Second},
	} {
		if got := tc.end.outcome(); got != tc.want || longestWait[got] != tc.most {
			t.Errorf("%s: outcome %d, waits of up to %v; want %d and %v", tc.why, got, longestWait[got], tc.want, tc.most)
		}
	}
}
