package position

import (
	"math"
	"time"

	"vigil/internal/protocol/jsapi"
)

// catchUpPhase shows what the next EventCaughtUp waits for. The backlog is the messages that the
// stream had for us when we began to read, or continued.
type catchUpPhase uint8

const (
	upToDate      catchUpPhase = iota
	awaitsEnd                  // the end of the backlog is unknown
	awaitsBacklog              // its messages arrive
	awaitsProof                // the ledger has gaps, which the stream's state must settle
)

// catchUpReason shows whether the end of the backlog is reported.
type catchUpReason uint8

const (
	noCatchUp      catchUpReason = iota // no: there was no position before, or the event has been emitted
	laterStart                          // yes, if messages were late or missed
	lostConnection                      // yes, always
)

const (
	// lossInterval is the least time between two reports of a loss.
	lossInterval = 500 * time.Millisecond
	// shortBacklog is how long the report of a loss waits for the backlog's end. One event then
	// has both.
	shortBacklog = 20 * time.Millisecond
)

// catchUp decides when an EventCaughtUp is due, and counts its late messages. A new consumer
// continues a catch-up that was not reported yet.
type catchUp struct {
	phase   catchUpPhase
	reason  catchUpReason
	hadLoss bool // an earlier event has reported a loss in this backlog

	end           uint64 // the last sequence of the backlog
	redeliveryEnd uint64 // up to this sequence, a durable consumer may deliver messages again
	inherited     int    // unacked messages of an earlier program that are yet to arrive, in any order

	late     int64  // messages of the backlog that have arrived
	lastLate uint64 // the highest of their sequences

	lossDueAt    time.Time // zero while no loss waits for its report
	lossReportAt time.Time // of the last one
}

// begin starts a catch-up, or continues the unreported one.
func (c *catchUp) begin(reason catchUpReason) {
	if c.reason == noCatchUp {
		c.hadLoss = false
		c.late = 0
		c.lastLate = 0
	}
	c.reason = max(c.reason, reason)
	c.phase = awaitsEnd
	c.end = math.MaxUint64
}

// countNew counts the delivery of a new message.
func (c *catchUp) countNew(d *jsapi.Delivery) {
	if c.phase == upToDate {
		return
	}
	isInherited := c.awaitsInherited(d)
	if isInherited {
		c.inherited--
	}
	if isInherited || c.lastLate < d.StreamSeq && d.StreamSeq <= c.end {
		c.late++
		c.lastLate = max(c.lastLate, d.StreamSeq)
	}
}

// awaitsInherited reports whether inherited messages are missing, and d is no newer message.
func (c *catchUp) awaitsInherited(d *jsapi.Delivery) bool {
	return c.inherited > 0 && d.StreamSeq <= c.redeliveryEnd
}

// isLast reports whether a delivery ends the backlog.
func (c *catchUp) isLast(d *jsapi.Delivery) bool {
	hasNoMore := d.Pending == 0 && d.StreamSeq >= c.redeliveryEnd // Pending has no redeliveries
	return !c.awaitsInherited(d) && (hasNoMore || d.StreamSeq >= c.end)
}

// Report has the contents of an EventCaughtUp.
type Report struct {
	Late           int64 // messages that arrived late
	Dropped        int64 // messages that the stream had removed
	MayCountOthers bool  // Dropped may include other subjects
	NoneMissed     bool  // it is proved that none was lost
	Err            error // why messages were lost that are not counted
}

// takeReports returns the events that are due, and removes their contents from l.
func (c *catchUp) takeReports(l *loss, isProved, isWhole bool, now time.Time) []Report {
	hasLoss := *l != loss{}
	if c.phase == upToDate && c.reason != noCatchUp {
		isNews := hasLoss || c.late > 0 || c.reason == lostConnection
		c.reason = noCatchUp
		if !isNews {
			return nil
		}
		reports := c.takeLoss(l, isWhole, now)
		reports[0].Late = c.late
		reports[0].NoneMissed = isProved && !hasLoss && !c.hadLoss
		return reports
	}
	if hasLoss && c.lossDueAt.IsZero() {
		wait := c.lossReportAt.Add(lossInterval).Sub(now)
		if c.reason != noCatchUp {
			wait = max(wait, shortBacklog)
		}
		c.lossDueAt = now.Add(max(wait, 0))
	}
	if !hasLoss || now.Before(c.lossDueAt) {
		return nil
	}
	c.hadLoss = true
	return c.takeLoss(l, isWhole, now)
}

// takeLoss returns at least one report. An event with a count has no field for "there may be more",
// so a second one says that.
func (c *catchUp) takeLoss(l *loss, isWhole bool, now time.Time) []Report {
	reports := []Report{{Dropped: int64(l.dropped), MayCountOthers: l.dropped > 0 && !isWhole, Err: l.err}}
	if l.isUnknown && l.dropped > 0 && l.err == nil {
		reports = append(reports, Report{})
	}
	if *l != (loss{}) {
		c.lossReportAt = now
	}
	*l = loss{}
	c.lossDueAt = time.Time{}
	return reports
}
