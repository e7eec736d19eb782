package publisher

//vigil:pure

import (
	"bytes"
	"errors"

	"vigil/internal/client"
	"vigil/internal/jsapi"
)

// This file finds the refusals that a message's own earlier copy may have caused.

// mayConflict reports whether a message with this header block can conflict with its own copy.
func mayConflict(header []byte) bool { return bytes.Contains(header, []byte("Nats-Expected-Last-")) }

// countRefusal counts a stream's refusal as the answer to one copy of a message, and returns the error for the program.
func countRefusal(receipt *client.Receipt, refusal error) error {
	hasUnanswered := receipt.CountAnswer()
	if hasUnanswered {
		return jsapi.DoubtConflict(refusal)
	}
	return refusal
}

// mayBeStored reports whether err is a conflict after a copy without an answer.
func mayBeStored(err error) bool { return errors.Is(err, jsapi.ErrMayBeStored) }
