package liveness

//vigil:pure

import (
	"time"

	"vigil/internal/base/moment"
)

// How long the PONG may take before the main line is in doubt.
const (
	// DoubtWithSecond applies if the second line is subscribed already. A false doubt then costs nothing.
	DoubtWithSecond = 30 * time.Millisecond
	// DoubtWithoutSecond applies otherwise. A false doubt then costs another server a login.
	DoubtWithoutSecond = 300 * time.Millisecond
)

const (
	minSilence = 20 * time.Millisecond  // before a PING
	maxSilence = 900 * time.Millisecond // from here on, the heartbeat sends the PINGs
	// aheadSilence is the silence of the main line before a PING, if a message has arrived only on the second line.
	aheadSilence = 10 * time.Millisecond
	// flowEnd is the time after the last message at which messages no longer count as flowing.
	flowEnd = 2 * time.Second
)

// Flow measures the gaps between the reads that bring messages. So a client can notice an unusual silence long before
// its heartbeat does.
type Flow struct {
	Last     time.Time     // the last read with messages, or zero
	UsualGap time.Duration // a moving average
}

// Add records a read with messages.
func (f *Flow) Add(now time.Time) {
	if f.Last.IsZero() {
		f.UsualGap = maxSilence / 4
	} else {
		f.UsualGap += (min(now.Sub(f.Last), maxSilence/2) - f.UsualGap) / 8
	}
	f.Last = now
}

// Silence returns the silence after which a PING is due, if data last arrived at the time heard. It doubles while only
// PONGs arrive. ok is false if the heartbeat's PING comes soon enough.
func (f Flow) Silence(heard time.Time) (d time.Duration, ok bool) {
	d = max(minSilence, 4*f.UsualGap, heard.Sub(f.Last))
	return d, !f.Last.IsZero() && d < maxSilence
}

// Doubt describes the main line at one moment, to decide whether it is in doubt.
type Doubt struct {
	Flow
	Heard      time.Time     // when data last arrived, whether it was read or not
	Asked      time.Time     // when the oldest unanswered PING was requested, zero without one
	AheadSince time.Time     // since when the second line has a message that the main line has not brought, or zero
	MinRTT     time.Duration // the shortest time that a PONG has taken
}

// AddMessages records a read with messages. It returns the silence after which a PING may be due; ok is false if none is.
func (d *Doubt) AddMessages(now time.Time) (silence time.Duration, ok bool) {
	d.Add(now)
	return d.Silence(now)
}

// AddAhead is like AddMessages, for messages that have arrived only on the second line.
func (d *Doubt) AddAhead(now time.Time) (silence time.Duration, ok bool) {
	if d.AheadSince.After(d.Last) && now.Sub(d.AheadSince) < DoubtWithSecond {
		return 0, false
	}
	d.AheadSince = now
	return aheadSilence, true
}

// PingAt returns when to send a PING. It returns the zero time if none is needed.
func (d Doubt) PingAt() time.Time {
	silence, ok := d.Silence(d.Heard)
	switch {
	case !d.Asked.IsZero():
		return time.Time{}
	case d.AheadSince.After(d.Heard):
		return d.AheadSince.Add(aheadSilence)
	case ok:
		return d.Heard.Add(silence)
	}
	return time.Time{}
}

// At returns from when the line is in doubt, if no data arrives. wait is the time that a PONG may take, but it always
// has four round trips. At returns the zero time if all PINGs are answered.
func (d Doubt) At(wait time.Duration) time.Time {
	if d.Asked.IsZero() {
		return time.Time{}
	}
	since := d.Asked
	if d.Heard.After(since) {
		since = d.Heard
	}
	return since.Add(max(wait, 4*d.MinRTT))
}

// Excuse ends a doubt if this program is late, and not the server. isUnread is called only during a doubt, since it may
// need a system call.
func (d *Doubt) Excuse(now time.Time, isUnread func() bool) {
	if moment.IsDue(d.At(DoubtWithSecond), now) && isUnread() {
		d.Heard = now
	}
}

// WasFlowing reports whether messages were arriving when the silence began.
func (d Doubt) WasFlowing() bool { return !d.Last.IsZero() && d.Heard.Sub(d.Last) < flowEnd }

// FalseDoubts makes a client wait longer before it logs in at a second server, if it has often done so without need.
// The zero value has none.
type FalseDoubts struct{ until time.Time }

const (
	falseDoubtMemory = time.Minute // one false doubt is forgotten in this time
	maxDoublings     = 2           // a longer wait would end after the connection is stale
)

// Add records a false doubt.
func (f *FalseDoubts) Add(now time.Time) {
	remembered := min(max(f.until.Sub(now), 0), (maxDoublings+1)*falseDoubtMemory)
	f.until = now.Add(remembered + falseDoubtMemory)
}

// Wait returns DoubtWithoutSecond, doubled for each recent false doubt except the first.
func (f FalseDoubts) Wait(now time.Time) time.Duration {
	if !f.until.After(now) {
		return DoubtWithoutSecond
	}
	return DoubtWithoutSecond << min(f.until.Sub(now)/falseDoubtMemory, maxDoublings)
}

// maxPrompt is the longest time for a PONG that counts as prompt.
const maxPrompt = time.Second

// Answers describes the PONGs of a line. The zero value is for a line without any.
type Answers struct {
	Sent        time.Time     // of the last answered PING; the line has brought all that its server had at that time
	Arrived     time.Time     // when its PONG arrived
	PromptSince time.Time     // when the last late PONG arrived; the server's routes may still have had older messages
	MinRTT      time.Duration // the shortest time that a PONG has taken
}

// Add records the PONG for a PING that was sent at the time sent.
func (a *Answers) Add(sent, now time.Time) {
	rtt := now.Sub(sent)
	if a.Sent.IsZero() || rtt < a.MinRTT {
		a.MinRTT = rtt
	}
	if rtt > a.MinRTT+maxPrompt {
		a.PromptSince = now
	}
	a.Sent = sent
	a.Arrived = now
}

// DueBefore returns the time before which each message has had the time wait to arrive on the line, or the zero time.
func (a Answers) DueBefore(wait time.Duration) time.Time {
	if t := a.Sent.Add(time.Nanosecond - wait); t.After(a.PromptSince) {
		return t
	}
	return time.Time{}
}
