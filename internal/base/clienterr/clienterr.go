// Package clienterr puts the name of a client before the text of an error: "subscriber: connection closed".
//
// Several clients return the same errors, such as connection.ErrClosed. Each client has its own variable for such an
// error, with its name in the text. errors.Is treats these variables as equal.
package clienterr

import (
	"errors"
	"strings"
)

// Error is an error that several clients return.
type Error struct {
	client string // the client's name; "" for the general error, which New returns
	text   string
}

// New returns a general error, without the name of a client.
func New(text string) *Error { return &Error{text: text} }

// For returns a copy of general, an error from New, with the client's name before the text.
func For(client string, general error) error {
	e, ok := errors.AsType[*Error](general)
	if !ok {
		panic("clienterr: not made by New: " + general.Error())
	}
	return &Error{client: client, text: e.text}
}

// Error returns the text.
func (e *Error) Error() string { return AddName(e.client, e.text) }

// Is reports whether target is the same error, for any client.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.text == e.text
}

// AddName returns text with the client's name before it: "subscriber: connection closed". If the name is "", it returns
// only text.
func AddName(client, text string) string {
	if client == "" {
		return text
	}
	return client + ": " + text
}

// Doing wraps err. The text begins with the client's name and the operation that failed: "subscriber: respond:
// connection closed". If the text of err already begins with the client's name, the name is not repeated.
func Doing(client, operation string, err error) error { return &doing{client, operation, err} }

type doing struct {
	client, operation string
	err               error
}

func (e *doing) Error() string {
	return AddName(e.client, e.operation+": "+strings.TrimPrefix(e.err.Error(), e.client+": "))
}

func (e *doing) Unwrap() error { return e.err }
