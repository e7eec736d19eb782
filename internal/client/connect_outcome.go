package client

import (
	"errors"
	"strings"
	"time"

	"vigil/connection"
	"vigil/internal/failover/search"
)

//vigil:pure

// attemptEnd describes how a connection was lost before its first PONG.
type attemptEnd struct {
	loss     *connection.Loss
	took     time.Duration // from when TCP connected until the loss
	info     bool          // INFO has arrived
	tlsFirst bool          // the TLS handshake comes before INFO
	usesTLS  bool          // the attempt includes a TLS handshake
	isVigil  bool          // the server is Vigil's broker
}

// outcome returns the result of the attempt.
func (e attemptEnd) outcome() search.Outcome {
	cause, text := e.loss.Cause, strings.ToLower(e.loss.Text)
	// broken means that the connection ended without an error message.
	broken := cause == connection.CauseClosed || cause == connection.CauseReset || cause == connection.CauseTLS && isBroken(e.loss.Err)
	switch {
	case strings.Contains(text, "maximum connections"), errors.Is(e.loss.Err, errBeforeTLS):
		return search.NoRoom
	case strings.Contains(text, "authentication timeout"):
		return search.Unfinished
	case cause == connection.CauseTimeout && !e.info:
		return search.NoInfo
	case cause != connection.CauseTimeout && !broken:
		return search.Rejected
	case broken && e.took < search.ParallelDelay && e.info: // a reset may have discarded the server's error
		return search.NoRoom
	case broken && e.took < search.ParallelDelay:
		return search.NotListening
	case !e.info && !e.tlsFirst: // such as a proxy that has not reached its server
		return search.NoInfo
	case e.usesTLS && !e.isVigil: // Vigil's broker serves the newest handshake first, so a long wait gains nothing
		return search.UnfinishedTLS
	}
	return search.Unfinished
}
