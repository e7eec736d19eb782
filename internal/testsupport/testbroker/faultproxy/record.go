package faultproxy

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/internal/subject"
	"vigil/internal/wire"
)

const (
	// recordHead is how many of a connection's first operations are kept, and recordTail how many of
	// its last ones.
	recordHead = 32
	recordTail = 224
	// recordSubs is the maximum number of subscriptions that are remembered for one connection.
	recordSubs = 1 << 16
)

// record is the history of one connection. It is kept after the connection has ended. It is guarded by
// Proxy.mu.
type record struct {
	id     int       // assigned by the proxy, from 1
	remote string    // the client's address
	opened time.Time // when the proxy accepted the connection

	clientID        uint64 // client_id in its INFO, or id if INFO has none
	hasConnect      bool   // CONNECT was received
	name            string // name in CONNECT
	isVigil         bool   // the client is Vigil's: CONNECT has the field mutual_ms, which others do not send
	used            bool   // the client has subscribed or published on it
	handshakeNumber int    // its place in the order of all handshakes, from 1; 0 before its first PONG was sent
	gotPong         bool   // the first PONG was delivered
	stale           bool   // the broker sent 'Stale Connection'
	closedByProxy   bool   // the proxy closed the connection before the client did
	delayed         bool   // a fault delayed its handshake
	doomed          bool   // a fault has begun that will close the connection

	lastByte     time.Time // when the last byte from the client reached the broker
	pingSent     time.Time // when the client sent the oldest PING without a PONG; zero if all were answered
	lastMessage  time.Time // time of the last operation other than PING and PONG
	clientClosed time.Time // when the client closed its side; zero if it has not
	redialed     time.Time // when the client made another connection, and kept this stale one open; zero if it has not
	ended        time.Time // when the connection was closed; zero if it is open

	subs   map[string]string // active subscriptions by sid: "subject", or "subject queuegroup"
	limits map[string]int64  // by sid, after how many messages the subscription ends; UNSUB sets it
	// received is how many messages each active subscription has received, by sid.
	received map[string]int64

	head, tail []line // the transcript: the first and the last operations
	omitted    int    // number of lines that were dropped between head and tail
}

// line is a line of a transcript: an operation, or several equal ones in a row.
type line struct {
	at    time.Time // of the first one
	to    Direction
	kind  wire.Kind
	text  string
	times int // how often the operation was repeated in a row, at least 1
}

// beforeSend records an operation that is about to be sent.
func (r *record) beforeSend(now time.Time, d Direction, op *operation) {
	r.addLine(line{at: now, to: d, kind: op.kind, text: op.text, times: 1})
	if op.kind != wire.Ping && op.kind != wire.Pong {
		r.lastMessage = now
	}
	switch op.kind {
	case wire.Info:
		if info, err := wire.ParseInfo([]byte(op.arg)); err == nil && info.ClientID != 0 {
			r.clientID = info.ClientID
		}
	case wire.Connect:
		connect := wire.DefaultConnect()
		if connect.Merge([]byte(op.arg)) == nil {
			r.hasConnect, r.name, r.isVigil = true, connect.Name, connect.ReportSilenceAfter > 0
		}
	case wire.Sub, wire.Pub, wire.HPub:
		r.used = true
	case wire.Ping:
		if d == ToBroker && r.pingSent.IsZero() {
			r.pingSent = now
		}
	case wire.Err:
		r.stale = r.stale || d == FromBroker && strings.Contains(op.text, "Stale Connection")
	}
}

// afterDelivery updates the record after an operation was delivered: its subscriptions, and the PONG.
func (r *record) afterDelivery(d Direction, op *operation) {
	switch op.kind {
	case wire.Sub:
		if len(r.subs) < recordSubs {
			r.subs[op.sid] = strings.TrimSpace(op.subject + " " + op.queue)
		}
	case wire.Unsub:
		if op.max <= 0 { // the subscription ends now; with a positive op.max, it ends after op.max messages
			r.endSub(op.sid)
		} else if _, ok := r.subs[op.sid]; ok {
			r.limits[op.sid] = op.max
			r.endAtLimit(op.sid)
		}
	case wire.Msg, wire.HMsg:
		if _, ok := r.subs[op.sid]; ok {
			r.received[op.sid]++
			r.endAtLimit(op.sid)
		}
	case wire.Pong:
		if d == FromBroker {
			r.gotPong, r.pingSent = true, time.Time{}
		}
	}
}

// endAtLimit removes a subscription that has received as many messages as an UNSUB allows.
func (r *record) endAtLimit(sid string) {
	if limit, ok := r.limits[sid]; ok && r.received[sid] >= limit {
		r.endSub(sid)
	}
}

func (r *record) endSub(sid string) {
	delete(r.subs, sid)
	delete(r.limits, sid)
	delete(r.received, sid)
}

// addLine adds a line to the transcript. If l repeats the last line, only the count is increased.
func (r *record) addLine(l line) {
	last := r.tail
	if len(last) == 0 {
		last = r.head
	}
	if n := len(last); n > 0 && last[n-1].to == l.to && last[n-1].text == l.text {
		last[n-1].times++
		return
	}
	switch {
	case len(r.head) < recordHead:
		r.head = append(r.head, l)
	case len(r.tail) < recordTail:
		r.tail = append(r.tail, l)
	default:
		copy(r.tail, r.tail[1:])
		r.tail[recordTail-1] = l
		r.omitted++
	}
}

// countCovering returns how many subscriptions receive all messages to wanted, which may have wildcards.
func (r *record) countCovering(wanted string) (n int) {
	for _, sub := range r.subs {
		if pattern, _, _ := strings.Cut(sub, " "); covers(pattern, wanted) {
			n++
		}
	}
	return n
}

// covers reports whether a subscription to pattern receives all messages to wanted, which may have
// wildcards, too. For example, orders.> covers orders.*, but orders.* does not cover orders.>.
func covers(pattern, wanted string) bool {
	for more := true; more; {
		var p, w string // the next token of each subject
		var moreWanted bool
		p, pattern, more = subject.Cut(pattern)
		w, wanted, moreWanted = subject.Cut(wanted)
		switch {
		case p == ">":
			return true
		case w == ">" || p != "*" && p != w || more != moreWanted:
			return false
		}
	}
	return true
}

// coverAll reports whether the subscriptions in subs receive all messages that those in required would
// receive, in the same queue groups. subs must be sorted.
func coverAll(subs, required []string) bool {
	return !slices.ContainsFunc(required, func(other string) bool {
		if _, same := slices.BinarySearch(subs, other); same {
			return false
		}
		wanted, group, _ := strings.Cut(other, " ")
		return !slices.ContainsFunc(subs, func(sub string) bool {
			pattern, queue, _ := strings.Cut(sub, " ")
			return queue == group && covers(pattern, wanted)
		})
	})
}

// subscriptions returns the active subscriptions, sorted. It leaves out inboxes (_INBOX.…), because a
// client may use other inboxes after a reconnect.
func (r *record) subscriptions() (all []string) {
	for _, sub := range r.subs {
		if !strings.HasPrefix(sub, "_INBOX.") {
			all = append(all, sub)
		}
	}
	slices.Sort(all)
	return all
}

// allSubscriptions returns all active subscriptions, sorted.
func (r *record) allSubscriptions() []string { return slices.Sorted(maps.Values(r.subs)) }

// isClosed reports whether the connection was closed, from either side.
func (r *record) isClosed() bool {
	return r.closedByProxy || !r.clientClosed.IsZero() || !r.ended.IsZero()
}

// title returns the connection's id and name, for the timeline.
func (r *record) title() string {
	if r.name == "" {
		return strconv.Itoa(r.id)
	}
	return fmt.Sprintf("%d %s", r.id, clip(r.name))
}

// transcript returns the operations that were sent on the connection. formatTime formats their times.
func (r *record) transcript(formatTime func(time.Time) string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "client %s from %s\n", r.title(), r.remote)
	writeLines(&b, r.head, maxOpText+len("…"), formatTime)
	if r.omitted > 0 {
		fmt.Fprintf(&b, "           … %d more\n", r.omitted)
	}
	writeLines(&b, r.tail, maxOpText+len("…"), formatTime)
	return b.String()
}

// excerpt returns the last operations except INFO and CONNECT, each shortened to briefWidth. formatTime
// formats their times.
func (r *record) excerpt(formatTime func(time.Time) string) string {
	last := slices.DeleteFunc(slices.Concat(r.head, r.tail), func(l line) bool { return l.kind == wire.Info || l.kind == wire.Connect })
	last = last[max(0, len(last)-briefLines):]
	if len(last) == 0 {
		return "           nothing\n"
	}
	var b strings.Builder
	writeLines(&b, last, briefWidth, formatTime)
	return b.String()
}

// writeLines writes operations, each with at most width bytes.
func writeLines(b *strings.Builder, lines []line, width int, formatTime func(time.Time) string) {
	for _, l := range lines {
		arrow := "<" // to the client
		if l.to == ToBroker {
			arrow = ">"
		}
		fmt.Fprintf(b, "%s  %s %s", formatTime(l.at), arrow, clipTo(l.text, width))
		if l.times > 1 {
			fmt.Fprintf(b, "  (%d times)", l.times)
		}
		b.WriteByte('\n')
	}
}

// decimal formats a number.
func decimal(n uint64) string { return strconv.FormatUint(n, 10) }
