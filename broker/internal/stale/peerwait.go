package stale

//vigil:pure

import (
	"time"

	"vigil/internal/failover"
)

// PeerWait decides how long the broker keeps the connection to a stale peer. If Acknowledged is set, the peer is paused.
// Otherwise its machine is gone, or the network is cut. Set New and Answered when a server answers on a new connection.
type PeerWait struct {
	failover.Replacement
	Began         time.Time // when the peer became stale
	DetectionTime time.Duration
}

// maxLonePause limits the wait for a paused hub while no other server answers. It is the time that a silent client
// has by default. Afterwards, requests get "no responders", and monitoring shows the problem.
const maxLonePause = 30 * time.Second

// Step reports whether to close the connection now. Call it about every 20 ms.
func (w *PeerWait) Step(now time.Time, tcp failover.TCP) (isOver bool) {
	switch {
	case !w.Answered.IsZero():
		return w.Due(now, tcp) || w.Acknowledged && tcp.IsUnanswered()
	case w.Acknowledged:
		isHostAlive := tcp.Acknowledges(w.DetectionTime/2) || w.Dial == failover.Accepted
		return !isHostAlive || now.Sub(w.SilentSince) >= max(maxLonePause, w.MaxPause)
	default: // the hub is probably dead, and requests get "no responders" only after this wait
		return now.Sub(w.Began) >= w.MaxPause
	}
}
