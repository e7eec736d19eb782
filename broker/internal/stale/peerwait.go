package stale

//vigil:pure

import (
	"time"

	"vigil/internal/failover"
)

// PeerWait decides how long the broker keeps the connection to a stale peer. If Acknowledged is set, the peer is paused.
// Otherwise its machine is gone, or the network is cut. Without TCP_INFO, a paused hub may also have missed one dial.
// So a later dial that it accepts counts as a pause, but only until another server answers: the host may have rebooted.
type PeerWait struct {
	failover.Replacement
	Began         time.Time // when the peer became stale
	DetectionTime time.Duration
	ClosesInCut   bool // the hub closes its end if the network is cut, so only a pause is worth a wait

	acceptedAt time.Time // when Step first saw an accepted dial, or zero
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
	isAccepted := w.Dial == failover.Accepted
	if isAccepted && w.acceptedAt.IsZero() {
		w.acceptedAt = now
	}
	isPauseTooLong := now.Sub(w.SilentSince) >= max(maxLonePause, w.MaxPause)
	switch {
	case !w.Answered.IsZero():
		return w.Due(now, tcp) || w.Acknowledged && tcp.IsUnanswered() || w.isClosedByHub(now)
	case w.Acknowledged:
		isHostAlive := tcp.Acknowledges(w.DetectionTime/2) || isAccepted
		return !isHostAlive || isPauseTooLong
	case isAccepted && !isPauseTooLong:
		return false
	case w.ClosesInCut:
		return now.Sub(w.Began) >= min(w.MaxPause, failover.DialTimeout)
	default: // the hub is probably dead, and requests get "no responders" only after this wait
		return now.Sub(w.Began) >= w.MaxPause
	}
}

// isClosedByHub reports whether a hub that answers again has probably closed its end. After a cut, a hub answers as soon
// as it accepts. A hub that needed longer was paused, and gets the same time again for the old connection.
func (w *PeerWait) isClosedByHub(now time.Time) bool {
	if w.Acknowledged || !w.ClosesInCut {
		return false
	}
	return w.acceptedAt.IsZero() || now.Sub(w.Answered) >= w.Answered.Sub(w.acceptedAt)
}
