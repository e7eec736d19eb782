package jsapi

//vigil:pure

import (
	"errors"
	"fmt"
)

// The codes with which a stream refuses a message that has a header Nats-Expected-Last-….
const (
	codeWrongLastID  = 10070
	codeWrongLastSeq = 10071
	codeSeqInProcess = 10164 // in a cluster, another message is being stored
)

// ErrMayBeStored replaces a conflict that the message's own earlier copy may have caused.
var ErrMayBeStored = errors.New("the message may be stored: a copy got no answer, and may be the cause of the conflict")

// DoubtConflict returns the error for a message of which another copy got no answer. A stream may check the expected
// sequence before the message ID, so a repeat can conflict with its own first copy. For a conflict, the result does not
// wrap err: a program would take an *Error as proof that nothing was stored. Other errors stay the same.
func DoubtConflict(err error) error {
	e, isRefusal := errors.AsType[*Error](err)
	if !isRefusal {
		return err
	}
	switch e.ErrCode {
	case codeWrongLastID, codeWrongLastSeq, codeSeqInProcess:
		return fmt.Errorf("%w (%s); read the stream before you send the message again", ErrMayBeStored, e.Description)
	}
	return err
}
