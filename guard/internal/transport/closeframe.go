package transport

import (
	"sync/atomic"

	"vigil/internal/client/liveness"
)

// closeAnswer finds the server's answer to the close frame of a WebSocket. A FIN is not enough: a
// load balancer that has lost its server sends one, too.
type closeAnswer struct {
	hasNoTLS atomic.Bool // the login began with a readable HTTP request

	// Socket.Received at the last two writes. With TLS, an alert follows the close frame.
	atLast, atPrevious atomic.Int64
}

func (a *closeAnswer) recordWrite(received int64) { a.atPrevious.Store(a.atLast.Swap(received)) }

// hasArrived reports whether the server has sent more than TLS's last alert since the close frame.
func (a *closeAnswer) hasArrived(received int64) bool {
	answer := received - a.atPrevious.Load()
	return answer > liveness.LastAlertSize || answer > 0 && a.hasNoTLS.Load()
}
