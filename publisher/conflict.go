package publisher

//vigil:pure

import (
	"vigil/internal/client"
	"vigil/internal/protocol/jsapi"
)

// This file finds the refusals that a message's own earlier copy may have caused.

// countRefusal counts a stream's refusal as the answer to one copy of a message, and returns the error for the program.
func countRefusal(receipt *client.Receipt, refusal error) error {
	hasUnanswered := receipt.CountAnswer()
	if hasUnanswered {
		return jsapi.DoubtConflict(refusal)
	}
	return refusal
}
