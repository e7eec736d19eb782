package stale

//vigil:pure

import (
	"time"

	"vigil/internal/failover"
)

// PeerWait decides how long the broker keeps the connection to a stale peer. If Acknowledged is set, the peer is paused.
// Otherwise its machine is gone, or the network is cut.
type PeerWait struct {
	failover.Replacement
	Began         time.Time // when the peer became stale
	DetectionTime time.Duration
}

// maxLonePause limits the wait for a paused hub while no other server answers. It is the time that a silent client
// has by default. Afterwards, requests get "no responders", and monitoring shows the problem.
const maxLonePause = 30 * time.Second

// AddAnswer records a server that has answered on a new connection, and reports whether it becomes New. The first answer
// counts, unless a later one rules out a pause.
func (w *PeerWait) AddAnswer(now time.Time, server failover.ServerID) (isNew bool) {
	isNew = w.Answered.IsZero() || w.rulesOutPause(server) && !w.rulesOutPause(w.New)
	if isNew {
		w.New, w.Answered = server, now
	}
	return isNew
}

func (w *PeerWait) rulesOutPause(server failover.ServerID) bool {
	return server.RulesOutPauseOf(w.Old, w.IsPauseSet)
}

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
