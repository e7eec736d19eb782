package guard

import (
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/moment"
)

// line is the merger's state for one side.
type line struct {
	conn *conn // the latest transport, or nil

	// From the last call of observe.
	answers liveness.Answers
	isDown  bool // the transport is missing, not logged in, stale or closed
	inDoubt bool

	doubt liveness.Doubt
	// isCovered is set if this is the main line of a subscription that has a second one. Only then does it get early PINGs.
	isCovered bool
	isQuiet   bool // at the last comparison, no subscription waited for a copy or a PONG

	// For the messages of one batch.
	hasMessages bool
	isBehind    bool // the other line has brought a message first
}

// endBatch records the messages of a batch. It returns when a PING may be due, or the zero time.
func (l *line) endBatch(now time.Time) (pingAt time.Time) {
	d := &l.doubt
	hasMessages, isBehind := l.hasMessages, l.isBehind
	l.hasMessages, l.isBehind = false, false
	if hasMessages {
		d.Add(now)
		if silence, ok := d.Silence(now); ok {
			pingAt = now.Add(silence)
		}
	}
	if isBehind && (!d.AheadSince.After(d.Last) || now.Sub(d.AheadSince) >= liveness.DoubtWithSecond) {
		d.AheadSince, pingAt = now, now.Add(liveness.AheadSilence)
	}
	if !l.isCovered {
		return time.Time{}
	}
	return pingAt
}

// observe reads the state of the transport, and reports whether a comparison needs the change. The messages from before
// the latest PONG may still wait in the inputs.
func (l *line) observe(now time.Time) (hasChanged bool) {
	before, c, d := *l, l.conn, &l.doubt
	l.isDown = c == nil || !c.watched.Load() || c.hasEnded() || c.stale.Load() != nil
	if c != nil {
		l.answers, d.Asked = c.pingState()
		d.Heard, d.MinRTT = c.Activity.LastHeard(), l.answers.MinRTT
	}
	isLate := !l.isDown && moment.IsDue(d.At(liveness.DoubtWithSecond), now)
	if isLate && (!c.reading.Load() || liveness.TCPInfo(c.Conn, c.Activity).Unread > 0) {
		d.Heard, isLate = now, false // this program is late, not the server
	}
	l.inDoubt = l.isDown || isLate
	return l.inDoubt != before.inDoubt || l.isDown != before.isDown || !l.isQuiet && !l.answers.Sent.Equal(before.answers.Sent)
}

// ping sends a PING, unless one is unanswered.
func (l *line) ping(now time.Time) {
	if !l.isDown && l.doubt.Asked.IsZero() {
		l.conn.sendPing()
		l.doubt.Asked = now
	}
}

// askEarly sends a PING after an unusual silence. It returns when to look at the line again, or the zero time.
func (l *line) askEarly(now time.Time) (next time.Time) {
	if !l.isCovered || l.isDown {
		return time.Time{}
	}
	if moment.IsDue(l.doubt.PingAt(), now) {
		l.ping(now)
	}
	switch {
	case l.inDoubt: // any byte ends the doubt
		return now.Add(liveness.DoubtWithSecond)
	case l.doubt.Asked.IsZero():
		return l.doubt.PingAt()
	}
	return l.doubt.At(liveness.DoubtWithSecond)
}

// pingState returns the PONGs of c, and since when a PING is unanswered, or the zero time.
func (c *conn) pingState() (answers liveness.Answers, asked time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pings) > 0 {
		asked = c.pings[0].sent
	}
	return c.answered, asked
}
