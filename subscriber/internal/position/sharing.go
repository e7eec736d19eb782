package position

import "vigil/internal/protocol/jsapi"

const (
	// soleDeliveries is the number of consecutive deliveries which show that other programs have
	// left. The broker serves their requests in turn.
	soleDeliveries = 16
	// sharedTurns is the number of turns which show that another program reads. After an election, an
	// open request or a missing delivery may be our own.
	sharedTurns = 3
)

// sharing decides whether another program reads the durable consumer. The server does not name its readers. The signs are
// open requests and deliveries that we have not seen, and both may be our own. So each use has its own threshold.
type sharing struct {
	hasRequest bool // the last state at a start, or for a proof, had a request of another program
	recentFor  int  // a sign counts for this number of further deliveries, at most soleDeliveries
	turns      int  // our deliveries since the start that followed one that did not reach us
	soleChecks int  // consecutive checks for prefetching without a sign
	// uncounted is the number of a delivery to another program, until a delivery or a state has a newer count. Otherwise it is 0.
	uncounted uint64
}

// OthersRequest reports whether a consumer has another program's request, while we have none open.
func OthersRequest(c *jsapi.Consumer) bool { return c.Requests > 0 }

// othersRequestToo is the same while we have one. Durable never has more.
func othersRequestToo(c *jsapi.Consumer) bool { return c.Requests > 1 }

// consumerStarted applies the state before our first request. nextDelivery is 0 if we have not read before.
func (s *sharing) consumerStarted(c *jsapi.Consumer, nextDelivery uint64) {
	*s = sharing{hasRequest: OthersRequest(c), recentFor: s.recentFor}
	if othersAcked := nextDelivery > 0 && c.AckFloor.Consumer >= nextDelivery; s.hasRequest || othersAcked {
		s.recentFor = soleDeliveries
	}
	if !s.hasRequest {
		s.soleChecks = 1
	}
}

// countDelivery records a delivery. followsOthers is true if the previous one did not reach us.
func (s *sharing) countDelivery(followsOthers bool) {
	s.recentFor, s.uncounted = max(s.recentFor-1, 0), 0
	if followsOthers {
		s.recentFor = soleDeliveries
		s.turns++
	}
}

// countUnseen records deliveries that a heartbeat or a state has shown.
func (s *sharing) countUnseen(n uint64) {
	if n > 0 {
		s.recentFor = soleDeliveries
	}
}

// mayHoldMessages is the threshold for naks and acks of messages that we do not have.
func (s *sharing) mayHoldMessages() bool { return s.recentFor > 0 }

// isPossible is the threshold for doubting a count of lost messages.
func (s *sharing) isPossible() bool { return s.hasRequest || s.mayHoldMessages() }

// isCertain is the threshold for a warning to the user.
func (s *sharing) isCertain() bool { return s.hasRequest && s.turns >= sharedTurns }

// hasOtherRead reports whether another program has probably read from the consumer since its server has loaded it.
// A replica that reads its log looks active, so a delivery must be one that we do not know. nextBefore and nextNow are the
// numbers of our next delivery at the request for c, and now: our last request can deliver meanwhile.
func (s *sharing) hasOtherRead(c *jsapi.Consumer, nextBefore, nextNow uint64) bool {
	next := c.Delivered.Consumer + 1
	wasLastOurs := nextBefore <= next && next <= nextNow
	return (s.isPossible() || OthersRequest(c)) && !c.Delivered.Active.IsZero() && !wasLastOurs
}

// checkForPrefetch records a check. We have at most ourUnacked messages, and none after lastSeq.
func (s *sharing) checkForPrefetch(c *jsapi.Consumer, ourUnacked int, lastSeq uint64) (isDecided bool) {
	othersReceived := c.Unacked > ourUnacked || c.Delivered.Stream > lastSeq
	switch {
	case othersRequestToo(c):
		s.soleChecks = 0
	case !othersReceived:
		s.soleChecks++
	case s.isAlone() && c.Config.MaxAckPending > 1: // nats-server's answer can overtake its deliveries to us
		s.soleChecks = 1
		return false
	default:
		s.soleChecks = 0
	}
	return true
}

// isAlone is the threshold for prefetching. One check is not enough: every 5 s, another program has no open request for a moment.
func (s *sharing) isAlone() bool { return s.soleChecks > 1 }
