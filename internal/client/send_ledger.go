package client

//vigil:pure

import "vigil/connection"

// ledger counts the messages that Publish has accepted, and that the client has given up or recovered. All others are
// queued, on a connection, or confirmed.
type ledger struct {
	total     givenUp // since Connect
	takenBack connection.Tally

	// recent has the messages that Close and Drain report: those of the outage in which they were called, and all later
	// ones. For an outage that was over by then, the program has had the events.
	recent   givenUp
	isEnding bool // Close or Drain has been called

	lastLoss *connection.Loss // of the last connection in use, or of a later spare line with unconfirmed replies
}

// givenUp counts messages that the client will not send, or not send again.
type givenUp struct {
	lost    connection.Tally // unconfirmed when their connection ended
	dropped connection.Tally // removed from the queue
}

func (l *ledger) addLost(t connection.Tally) {
	l.total.lost = l.total.lost.Plus(t)
	l.recent.lost = l.recent.lost.Plus(t)
}

func (l *ledger) addDropped(t connection.Tally) {
	l.total.dropped = l.total.dropped.Plus(t)
	l.recent.dropped = l.recent.dropped.Plus(t)
}

func (l *ledger) beginOutage(loss *connection.Loss) {
	l.lastLoss = loss
	if !l.isEnding {
		l.recent = givenUp{}
	}
}

func (l *ledger) beginEnd(isConnected bool) {
	if isConnected && !l.isEnding {
		l.recent = givenUp{}
	}
	l.isEnding = true
}
