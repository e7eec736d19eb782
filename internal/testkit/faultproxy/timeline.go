package faultproxy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/internal/base/humantime"
	"vigil/internal/protocol/wire"
)

// timelineLimit is the maximum number of events.
const timelineLimit = 1024

// briefEvents is the maximum number of events that brief returns.
const briefEvents = 16

// recentEvents is the number of events among which add looks for an equal one.
const recentEvents = 16

// timeline is a log of events, which error messages and Proxy.Timeline show. It is guarded by Cluster.mu.
type timeline struct {
	events  []event
	dropped int // number of events that were removed, because there were too many
}

// event is an entry of the timeline. Equal events of one connection in a row are one entry.
type event struct {
	at, last time.Time // of the first and the last of equal events
	server   string    // the name of the broker
	rec      *record   // the connection, or nil for an event of the broker
	text     string
	times    int  // number of equal events, at least 1
	traffic  bool // an operation of the protocol, such as PING
}

// add adds an event that has happened once. But if the last event of the same connection is equal, add only
// increases that event's count. It looks for this event among the last recentEvents.
func (t *timeline) add(next event) {
	for i := len(t.events) - 1; i >= 0 && i >= len(t.events)-recentEvents; i-- {
		e := &t.events[i]
		if e.rec != next.rec {
			continue
		}
		if e.text == next.text && next.rec != nil {
			e.times++
			e.last = next.at
			return
		}
		break
	}
	if len(t.events) == timelineLimit {
		t.shorten()
	}
	next.last = next.at
	next.times = 1
	t.events = append(t.events, next)
}

// shorten makes space for new events. From the older half of the events it removes the operations of the
// protocol. If more than timelineLimit/4 events remain in that half, it removes the oldest of them.
func (t *timeline) shorten() {
	kept := slices.DeleteFunc(slices.Clone(t.events[:timelineLimit/2]), func(e event) bool { return e.traffic })
	if len(kept) > timelineLimit/4 {
		kept = kept[len(kept)-timelineLimit/4:]
	}
	t.dropped += timelineLimit/2 - len(kept)
	t.events = append(kept, t.events[timelineLimit/2:]...)
}

// brief returns the events from start on, without the operations of the protocol. If there are more than
// briefEvents, it leaves out events in the middle.
func (t *timeline) brief(start time.Time) timeline {
	events := slices.DeleteFunc(slices.Clone(t.events), func(e event) bool { return e.traffic || e.last.Before(start) })
	if more := len(events) - briefEvents; more > 0 {
		events = slices.Replace(events, briefEvents/2, briefEvents/2+more, event{at: events[briefEvents/2].at, text: fmt.Sprintf("… %d more events", more), times: 1})
	}
	return timeline{events: events}
}

// timelineText returns the text of an operation for the timeline, or "" if the timeline omits it.
func timelineText(d Direction, op *operation) string {
	switch op.kind {
	case wire.None:
		return op.text
	case wire.Connect:
		connect := wire.DefaultConnect()
		if err := connect.Merge([]byte(op.arg)); err != nil {
			return "CONNECT (unreadable)"
		}
		return clip(connectText(&connect))
	case wire.Sub, wire.Unsub:
		return op.text
	case wire.Ping:
		if d == FromBroker {
			return "is sent PING"
		}
		return "PING"
	case wire.Pong:
		if d == ToBroker {
			return "PONG"
		}
	case wire.Pub, wire.HPub:
		return clip("publishes to " + op.subject)
	case wire.Msg, wire.HMsg:
		return clip("is sent a message of " + op.subject)
	case wire.Err:
		return "is sent " + op.text
	}
	return ""
}

// connectText describes a CONNECT.
func connectText(c *wire.ConnectLine) string {
	var text strings.Builder
	text.WriteString("CONNECT")
	if c.Lang != "" || c.Version != "" {
		fmt.Fprintf(&text, " by %s %s", c.Lang, c.Version)
	}
	if c.User != "" {
		text.WriteString(" as " + c.User)
	}
	for _, option := range []struct {
		set  bool
		text string
	}{{c.Verbose, "verbose"}, {c.Pedantic, "pedantic"}, {!c.Echo, "no echo"}, {!c.Headers, "no headers"}} {
		if option.set {
			text.WriteString(", " + option.text)
		}
	}
	return text.String()
}

// sinceLastByte returns how long ago the client sent its last byte, as the end of a sentence.
func (r *record) sinceLastByte(now time.Time) string {
	if r.lastByte.IsZero() {
		return ", and had never sent anything"
	}
	return fmt.Sprintf(", %s after its last data", humantime.Seconds(now.Sub(r.lastByte)))
}

// subsText returns a text such as "subscribed to orders.*, jobs in queue group workers".
func subsText(subs []string) string {
	if len(subs) == 0 {
		return "subscribed to nothing"
	}
	const maxSubs = 8
	var parts []string
	for _, sub := range subs[:min(len(subs), maxSubs)] {
		pattern, queue, grouped := strings.Cut(sub, " ")
		if grouped {
			pattern += " in queue group " + queue
		}
		parts = append(parts, pattern)
	}
	if more := len(subs) - maxSubs; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return clip("subscribed to " + strings.Join(parts, ", "))
}

// allSubsText describes the subscriptions, also those to inboxes.
func (r *record) allSubsText() string {
	return subsText(r.allSubscriptions((*subscription).mayBeInEffect)) + r.refusalText()
}

// write writes the events, then the present state of the open connections. At the end it writes the
// unaware ones: lost connections whose clients have not noticed it yet. formatTime formats the times.
func (t *timeline) write(b *strings.Builder, now time.Time, formatTime func(time.Time) string, open, unaware []*record) {
	b.WriteString("what the broker saw, with the time since its start:\n")
	if t.dropped > 0 {
		fmt.Fprintf(b, "           … %d earlier events are left out\n", t.dropped)
	}
	for _, e := range t.events {
		name := cmp.Or(e.server, "broker")
		if e.rec != nil {
			name = e.rec.title()
		}
		fmt.Fprintf(b, "%s  %-12s  %s", formatTime(e.at), name, e.text)
		if e.times > 1 {
			fmt.Fprintf(b, ", %d times, the last at %s", e.times, strings.TrimSpace(formatTime(e.last)))
		}
		b.WriteByte('\n')
	}
	for _, r := range open {
		state := fmt.Sprintf("silent for %s", humantime.Seconds(now.Sub(r.lastByte)))
		if r.lastByte.IsZero() {
			state = "has sent nothing"
		}
		fmt.Fprintf(b, "%s  %-12s  %s; %s\n", formatTime(now), r.title(), state, r.allSubsText())
	}
	for _, r := range unaware {
		fmt.Fprintf(b, "%s  %-12s  has not noticed; %s\n", formatTime(now), r.title(), r.allSubsText())
	}
}
