package connection

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/internal/base/clienterr"
	"vigil/internal/base/humantime"
	"vigil/internal/base/units"
)

// Errors to compare with errors.Is, as in errors.Is(err, connection.ErrClosed). Packages subscriber and publisher
// return them with the package's name before the text.
var (
	// ErrClosed: the client is closed. If the program has not called Close, the error also wraps the reason: a
	// *GaveUpError, or the cause of Config.Context.
	ErrClosed error = clienterr.New("connection closed")
	// ErrAwayBufferFull: the message was not accepted. There is no connection, and the reconnect buffer
	// (publisher.Config.AwayBuffer) is full.
	ErrAwayBufferFull error = clienterr.New("publish: no connection, and the buffer for messages that wait for one is full")
	// ErrTooOld: messages were dropped after waiting for a connection for longer than
	// publisher.Config.AwayAge. It is Event.Err of an EventDropped.
	ErrTooOld = errors.New("no connection for longer than messages may wait")
	// ErrDropped: the message of PublishSync was dropped from the queue. An EventDropped has the reason. With
	// publisher.Config.Confirmed, the broker may have received an earlier copy on a connection that was lost.
	ErrDropped error = clienterr.New("publish: messages that waited for a connection were dropped")
	// ErrNoStream: no stream of the broker holds the subject.
	ErrNoStream = errors.New("no stream holds the subject")
	// ErrNoHeaders: the message has headers, and the broker does not support them.
	ErrNoHeaders error = clienterr.New("publish: the broker does not support headers")
	// ErrNoTLS: the broker does not offer TLS, but a tls:// URL or Config.TLS requires it, or an earlier broker has
	// required it. A Loss with CauseTLS wraps this error.
	ErrNoTLS = errors.New("the broker does not offer TLS, but a tls:// URL, the configuration or an earlier broker requires it")
)

// ConnectError is the error if Connect reached no broker. Its text suggests what to check.
type ConnectError struct {
	Servers []string // the URLs tried, in this order, without credentials
	Errs    []error  // the error of each of them, most often a *Loss
	Ended   error    // context.Cause of Connect's context, if the context ended before all servers were tried; else nil
	Client  string   // the client that returned the error: "subscriber" or "publisher"
}

// Latest returns the error of the last attempt, or nil if no server was tried.
func (e *ConnectError) Latest() error {
	if len(e.Errs) == 0 {
		return nil
	}
	return e.Errs[len(e.Errs)-1]
}

// Error returns one line if one server was tried. If there were several, a line for each of them follows.
func (e *ConnectError) Error() string { return clienterr.AddName(e.Client, e.text()) }

func (e *ConnectError) text() string {
	switch {
	case len(e.Servers) == 0 && e.Ended != nil:
		return "connect: " + e.Ended.Error()
	case len(e.Servers) == 1:
		return "connect " + e.Servers[0] + ": " + explain(e.Errs[0])
	}
	var b strings.Builder
	fmt.Fprintf(&b, "connect: none of %s answered", units.Count(int64(len(e.Servers)), "server"))
	for i, s := range e.Servers {
		fmt.Fprintf(&b, "\n\t%s: %s", s, explain(e.Errs[i]))
	}
	return b.String()
}

// Unwrap returns Errs, and Ended if it is set.
func (e *ConnectError) Unwrap() []error {
	if e.Ended == nil {
		return e.Errs
	}
	return append(slices.Clone(e.Errs), e.Ended)
}

// explain returns the text of err. For some causes it adds what to do.
func explain(err error) string {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsNotFound {
		return fmt.Sprintf("there is no host %q; check the name, or give the address, such as nats://10.0.0.7:4222", lookup.Name)
	}
	loss, ok := errors.AsType[*Loss](err)
	if !ok {
		return err.Error()
	}
	switch loss.Cause {
	case CauseRefused:
		return "connection refused; is a broker listening there?"
	case CauseProtocol:
		return loss.Error() + "; is that a NATS broker?"
	}
	return loss.Error()
}

// GaveUpError is the error if the client has closed itself, because it found no broker for Config.GiveUpAfter.
type GaveUpError struct {
	After    time.Duration // the time since the loss
	Attempts int           // attempts to connect since the loss
	Last     error         // the error of the last attempt, or nil
}

// Error returns the numbers and the last reason.
func (e *GaveUpError) Error() string {
	text := fmt.Sprintf("no broker found for %s (%s)", humantime.Text(e.After), units.Count(int64(e.Attempts), "attempt"))
	if e.Last != nil {
		text += "; the last: " + explain(e.Last)
	}
	return text
}

// Unwrap returns Last.
func (e *GaveUpError) Unwrap() error { return e.Last }

// URLError is the error for an invalid server URL. Its text contains no password.
type URLError struct {
	URL    string // as given, without user, password and token
	Err    error  // what is wrong with it
	Client string // the client that returned the error: "subscriber" or "publisher"
}

// Error returns the URL and the reason.
func (e *URLError) Error() string {
	return clienterr.AddName(e.Client, "server URL "+strconv.Quote(e.URL)+": "+e.Err.Error())
}

// Unwrap returns Err.
func (e *URLError) Unwrap() error { return e.Err }

// AuthError is the error if the broker refuses the login, or if the credentials cannot be read. Its text suggests what
// to check, and contains no secret. It is Loss.Err for CauseAuth.
type AuthError struct {
	// Source names the credentials that were used, such as "the credentials file app.creds". It is empty if there were
	// none. It comes from auth.Identity.
	Source string
	// Text is the -ERR of the broker, without quotes. It is empty if the client did not log in, because of Err.
	Text string
	// Err is the error if the credentials could not be read, from a file for example. Otherwise it is nil.
	Err error
}

// Error returns the reason and what to do about it.
func (e *AuthError) Error() string {
	switch {
	case e.Err != nil:
		return fmt.Sprintf("cannot use %s: %v", e.Source, e.Err)
	case e.Source == "":
		return fmt.Sprintf("the broker says '%s'; it wants credentials and got none: a user and password, a token, a seed or a .creds file", e.Text)
	}
	return fmt.Sprintf("the broker says '%s'; check %s", e.Text, e.Source)
}

// Unwrap returns Err.
func (e *AuthError) Unwrap() error { return e.Err }

// TLSError is the error if TLS failed. Its text suggests what to check. It is Loss.Err for CauseTLS.
type TLSError struct {
	Err error // of crypto/tls, crypto/x509 or the network
}

// Error returns the reason and what to do about it.
func (e *TLSError) Error() string {
	if todo := e.todo(); todo != "" {
		return e.Err.Error() + "; " + todo
	}
	return e.Err.Error()
}

// Unwrap returns Err.
func (e *TLSError) Unwrap() error { return e.Err }

// todo returns what the user can do about the error, or an empty string.
func (e *TLSError) todo() string {
	var (
		authority x509.UnknownAuthorityError
		host      x509.HostnameError
		invalid   x509.CertificateInvalidError
		record    tls.RecordHeaderError
	)
	switch {
	case errors.As(e.Err, &authority):
		return "is the CA that signed the broker's certificate among those trusted?"
	case errors.As(e.Err, &host):
		return "use a name from the certificate in the URL"
	case errors.As(e.Err, &invalid):
		return "the broker needs another certificate"
	case errors.As(e.Err, &record):
		return "the answer is not TLS; use TLS first only if the broker has handshake_first"
	case isAlert(e.Err):
		return "the broker may want a client certificate, or another one"
	}
	return ""
}

// ServerError is an error that the broker reported with -ERR. It is Event.Err of an EventServerError.
type ServerError struct {
	Text string // the text of the -ERR, without quotes
}

// Error returns the text.
func (e *ServerError) Error() string { return "server error: '" + e.Text + "'" }

// PermissionError is the error if the broker did not allow a message or a subscription, because of a missing permission
// or a limit. It wraps the *ServerError with the broker's text.
type PermissionError struct {
	// Subject is the subject of the message or of the subscription. It is empty if the account has reached its maximum
	// number of subscriptions, because the broker then does not report which one it refused.
	Subject      string
	Queue        string // the queue group of the subscription, or empty
	Subscription bool   // true for a subscription, false for a message
	Err          *ServerError
}

// Error returns the broker's text. For a protocol line longer than max_control_line, it adds what to do.
func (e *PermissionError) Error() string {
	text := "refused by the broker: " + e.Err.Text
	if strings.HasPrefix(e.Err.Text, "maximum control line") {
		text += "; use shorter subjects, or raise max_control_line there"
	}
	return text
}

// Unwrap returns Err.
func (e *PermissionError) Unwrap() error { return e.Err }

// PayloadError is the error for a message that is larger than the broker accepts. It was not sent.
type PayloadError struct {
	Size   int64  // size of headers and data, in bytes
	Max    int64  // the broker's max_payload, in bytes
	Client string // the client that returned the error: "subscriber" or "publisher"
}

// Error returns both sizes.
func (e *PayloadError) Error() string {
	return clienterr.AddName(e.Client, fmt.Sprintf("publish: %d bytes are over the broker's max_payload of %d; send smaller messages, or raise the limit there", e.Size, e.Max))
}

// InterruptedError is the error if the connection was lost while Flush or PublishSync waited for the broker's
// confirmation. The broker may have received the messages published before, or not.
type InterruptedError struct {
	Loss   *Loss  // of the connection
	Client string // the client that returned the error: "subscriber" or "publisher"
}

// Error returns the reason for the loss.
func (e *InterruptedError) Error() string {
	return clienterr.AddName(e.Client, "flush: the connection was lost: "+e.Loss.Error())
}

// Unwrap returns Loss.
func (e *InterruptedError) Unwrap() error { return e.Loss }

// UnsentError is the error if messages were not confirmed when a client was closed. It has their number.
type UnsentError struct {
	Queued      Tally  // not sent: still queued, or dropped
	Unconfirmed Tally  // sent, and not confirmed: the broker may have got them
	Client      string // the client that returned the error: "subscriber" or "publisher"
	Err         error  // why Drain did not wait for them, such as the end of its context; nil for Close
	Outage      string // for people: how long there was no connection when Drain timed out, and why; else empty
}

// Error returns both numbers, and the reason if there is one.
func (e *UnsentError) Error() string {
	text := fmt.Sprintf("close: %v not sent, %v not confirmed", e.Queued, e.Unconfirmed)
	if e.Err != nil {
		text = clienterr.Doing(e.Client, text, e.Err).Error()
	} else {
		text = clienterr.AddName(e.Client, text)
	}
	if e.Outage != "" {
		text += "; " + e.Outage
	}
	return text
}

// Unwrap returns Err.
func (e *UnsentError) Unwrap() error { return e.Err }
