package subscriber

//vigil:pure

import "time"

const (
	// lookInterval is the time between two looks at the stream and the consumer.
	lookInterval = 20 * time.Second
	// secondLookAfter replaces it once, if a look has found something suspect.
	secondLookAfter = 7 * time.Second
	// idleCheckInterval is the time between two requests in a cluster while no messages arrive.
	idleCheckInterval = 10 * time.Second
	// idleAfter is the time without messages after which a reader counts as idle.
	idleAfter = 3 * time.Second
)

// checkKind is the extent of a periodic check.
type checkKind uint8

const (
	noCheck    checkKind = iota
	streamOnly           // shows whether JetStream is reachable, and where the stream ends
	fullLook             // also requests a durable consumer, and gives a verdict
)

// checkSchedule decides when a reader makes its periodic check.
type checkSchedule struct {
	lookAt     time.Time // of the next full look
	wasSuspect bool      // the verdict of the last one

	deliveries  int       // their count at the last call of take
	deliveredAt time.Time // when that count last changed
	idleSince   time.Time // the start of the present idle interval
	earlyAt     time.Time // of the last check that came just after the messages had stopped
}

// take returns the check that is due. If idleInterval is not 0, an idle reader checks that often.
// While JetStream is away, a check is always due.
func (s *checkSchedule) take(
	deliveries int, idleInterval time.Duration, isAway bool, now time.Time,
) checkKind {
	if deliveries != s.deliveries {
		s.deliveries = deliveries
		s.deliveredAt = now
		s.idleSince = now
	}
	hasJustStopped := s.isIdle(now) && s.deliveredAt.Sub(s.earlyAt) >= lookInterval
	switch {
	case isAway:
	case !now.Before(s.lookAt):
		s.lookAt = now.Add(lookInterval)
		s.idleSince = now
		return fullLook
	case idleInterval == 0:
		return noCheck
	case hasJustStopped: // the interval continues: a leader that is cut off still answers this request
		s.earlyAt = now
		return streamOnly
	case now.Sub(s.idleSince) < idleInterval:
		return noCheck
	}
	s.idleSince = now
	return streamOnly
}

func (s *checkSchedule) isIdle(now time.Time) bool { return now.Sub(s.deliveredAt) >= idleAfter }

// endLook plans a second look after a suspect one.
func (s *checkSchedule) endLook(isSuspect bool, now time.Time) {
	if isSuspect && !s.wasSuspect {
		s.lookAt = now.Add(secondLookAfter)
	}
	s.wasSuspect = isSuspect
}

// idleInterval returns the time between the checks of an idle reader, or 0 if the looks are enough.
// Its server may be cut off from its peers, and its consumer may be at a replica that it can leave.
func idleInterval(hasPeers, canLeaveReplica bool) time.Duration {
	switch {
	case hasPeers && canLeaveReplica:
		return idleCheckInterval / 2
	case hasPeers || canLeaveReplica:
		return idleCheckInterval
	}
	return 0
}
