package guard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/nats-io/nats.go"

	"vigil/connection"
)

// closure has the facts about a nats.Conn that is closed for good.
type closure struct {
	lastError         error             // from lastErrorOf
	lastAttempt       error             // of the guard's last attempt to connect
	status            connection.Status // before the end
	isDraining        bool              // the program has called Drain
	ignoresAuthErrors bool              // nats.go continues after refused logins
}

func lastErrorOf(nc *nats.Conn) error {
	err := nc.LastError()
	// nats.go also sets ErrNoServers if the program calls Close between two attempts.
	if errors.Is(err, nats.ErrNoServers) && len(nc.Servers()) > 0 {
		return nil
	}
	return err
}

// reason returns the error for EventClosed, or nil if the program has closed the connection.
func (c closure) reason(now time.Time) error {
	err := c.lastError
	switch {
	case isServerError(err) && !isLoginError(err):
		return fmt.Errorf("nats.go has closed the connection and does not reconnect, "+
			"because the server has reported an error that nats.go does not know: %w", err)
	case c.status.State != connection.StateReconnecting: // the connection was working
		return nil
	case c.isDraining:
		return fmt.Errorf("the connection was lost before nats.go had drained it: %w",
			c.status.Loss)
	case errors.Is(err, nats.ErrNoServers):
		gaveUp := &connection.GaveUpError{
			After:    now.Sub(c.status.Since),
			Attempts: c.status.Attempt,
			Last:     c.lastAttempt,
		}
		return fmt.Errorf("nats.go has stopped reconnecting after MaxReconnects attempts "+
			"(60 by default); set nats.MaxReconnects(-1) to reconnect without limit: %w", gaveUp)
	case isLoginError(err) && c.ignoresAuthErrors:
		return nil
	case isLoginError(err):
		return fmt.Errorf("nats.go has stopped reconnecting, because the server refuses the "+
			"login; set nats.IgnoreAuthErrorAbort() to continue: %w", err)
	case c.status.Loss != nil && errors.Is(err, c.status.Loss):
		return fmt.Errorf("nats.go does not reconnect, because NoReconnect is set: %w", err)
	}
	return nil
}

var loginErrors = []error{
	nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired,
}

// isLoginError reports whether err means that a server has refused the login. It also compares
// texts: while nats.go reconnects, its error has the server's text, but errors.Is does not match
// it.
func isLoginError(err error) bool {
	return err != nil && slices.ContainsFunc(loginErrors, func(e error) bool {
		return errors.Is(err, e) || strings.EqualFold(err.Error(), e.Error())
	})
}

// isServerError reports whether err has the text of a server's -ERR that nats.go does not know, as
// in "nats: Invalid Subject". Such texts begin with a capital letter. nats.go's own errors begin
// with a small one.
func isServerError(err error) bool {
	if err == nil {
		return false
	}
	text, hasPrefix := strings.CutPrefix(err.Error(), "nats: ")
	return hasPrefix && text != "" && unicode.IsUpper(rune(text[0]))
}
