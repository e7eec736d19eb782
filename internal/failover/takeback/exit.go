package takeback

//vigil:pure

import (
	"errors"

	"vigil/connection"
	"vigil/internal/failover"
	"vigil/internal/failover/liveness"
)

// Reasons why no message is taken back, for connection.Event.TakeBackErr.
var (
	ErrUnsupported  = errors.New("that needs Linux with TCP_INFO, and a dialer that returns a plain TCP socket")
	ErrAcknowledged = errors.New("the server may be paused and still read them, or a proxy has accepted them")
	ErrNoBuffer     = errors.New("there is no reconnect buffer for them")
	ErrHidden       = errors.New("TLS or a WebSocket hides the messages from the guard")
)

// Exit describes the end of a connection, and decides what happens to the data in its socket.
type Exit struct {
	Loss      *connection.Loss       // of a stale connection: the loss with which it became stale
	TCP       connection.TCPEvidence // just before the end
	Dial      failover.DialResult    // just before the end
	HasNext   bool                   // the program will publish on another connection
	HasBuffer bool                   // messages may wait for that connection
	IsHidden  bool                   // the caller cannot see the messages in the data
}

// MayBePaused reports whether the server may still read the data after a half-close.
func (e Exit) MayBePaused() bool {
	if !e.HasNext { // a later cut cannot change the order
		return liveness.MayBePaused(e.Loss, e.Loss.TCP, e.Dial)
	}
	return liveness.MayBePaused(e.Loss, e.TCP, e.Dial)
}

// MustReset reports whether the kernel must discard the data. After a cut, it would arrive after newer messages. Without
// a next connection, there are none.
func (e Exit) MustReset() bool { return e.HasNext && liveness.IsCutOff(e.Loss, e.TCP, e.Dial) }

// MayTakeBack reports whether the caller should use Log.Take. If not, err is the reason, or nil if none is worth reporting.
func (e Exit) MayTakeBack() (ok bool, err error) {
	switch {
	case e.MayBePaused(): // a reset would discard the messages that it has not read
		return false, ErrAcknowledged
	case !e.MustReset():
		return false, nil
	case e.IsHidden:
		return false, ErrHidden
	case !e.HasBuffer:
		return false, ErrNoBuffer
	}
	return true, nil
}
