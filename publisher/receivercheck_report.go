package publisher

import "time"

// This file reports silent streams, and messages without a receiver.

// reportOutage makes the client look for a better server while a stream does not answer.
func (c *receiverCheck) reportOutage(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wasAway := c.isAway
	c.isAway = c.tracker.outage.isOn(now)
	switch {
	case c.isAway:
		c.p.reportAway(c.tracker.outage.subject, c.tracker.outage.began)
	case wasAway:
		c.p.client.JetStreamBack()
	}
}

// emitNoReceiver emits events for the messages without a receiver, and reports whether there were any. If the client
// is closing, it keeps the messages instead, and Close counts them.
func (c *receiverCheck) emitNoReceiver(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	lost := c.tracker.takeLost(c.p.client.Finished())
	if len(lost) > 0 {
		e := noReceiverEvent(lost, now)
		if c.p.cfg.KeepUnconfirmed > 0 {
			for _, m := range lost {
				e.AtRisk = append(e.AtRisk, m.message())
			}
		}
		if !c.p.client.EmitOpen(e) { // the client is closing
			c.tracker.unreported = append(c.tracker.unreported, lost...)
		}
	}
	delayed := c.tracker.takeDelayed()
	for _, group := range delayed {
		c.p.client.Emit(noReceiverEvent(group, now))
	}
	hasRefusals := c.tracker.unchecked.refused.count > 0
	if hasRefusals {
		c.emitLateRefusals(now)
	}
	return len(lost)+len(delayed) > 0 || hasRefusals
}

// emitLateRefusals reports the refusals that came after the PONG. The caller holds mu.
func (c *receiverCheck) emitLateRefusals(now time.Time) {
	r := &c.tracker.unchecked.refused
	isEmitted := c.p.client.EmitOpen(Event{Kind: EventNoReceiver, At: now, Subject: r.subject, Unconfirmed: Tally{Messages: r.count}, Err: r.err})
	if isEmitted {
		*r = lateRefusals{}
	}
}

// noReceiverEvent returns the event for these messages, with the subject and error of the first one.
func noReceiverEvent(messages []*trackedMsg, now time.Time) Event {
	e := Event{Kind: EventNoReceiver, At: now, Subject: messages[0].subject, Err: messages[0].err}
	for _, m := range messages {
		e.Unconfirmed = e.Unconfirmed.Plus(m.tally())
	}
	return e
}
