package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	"vigil/connection"
)

// errorIn returns the text of the first -ERR in data that has no messages, or "".
func errorIn(data []byte) string {
	_, line, _ := bytes.Cut(data, []byte("-ERR "))
	line, _, _ = bytes.Cut(line, []byte("\r\n"))
	return string(bytes.Trim(line, "' "))
}

// endsConnection reports whether a server closes the connection after an -ERR with this text.
func endsConnection(text string) bool {
	isBadSubject := strings.HasPrefix(text, "Invalid") && strings.HasSuffix(text, "Subject")
	return text != "" && !isBadSubject && !refusesSubscription(text) && !strings.HasPrefix(text, "Permissions Violation")
}

// refusesSubscription reports whether text is that of an -ERR for a SUB.
func refusesSubscription(text string) bool {
	text = strings.ToLower(text)
	return strings.HasPrefix(text, "permissions violation for subscription") || strings.HasPrefix(text, "maximum subscriptions exceeded")
}

// lossOf returns the loss for the error that has ended a server's data. text is the -ERR at the end of that data, if any.
func lossOf(err error, text string) *connection.Loss {
	loss := &connection.Loss{Cause: connection.CauseOfError(err), At: time.Now(), Err: err}
	if _, isParserErr := refusalOf(err); isParserErr || errors.Is(err, errBadInfo) || errors.Is(err, errNoMemory) {
		loss.Cause = connection.CauseProtocol
	} else if endsConnection(text) {
		loss.Cause, loss.Text = connection.CauseServerError, fmt.Sprintf("%.200s", text)
	}
	return loss
}
