package faultproxy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/protocol/kitreport"
	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// recordSubs is the maximum number of subscriptions that are remembered for one connection.
const recordSubs = 1 << 16

// record is the history of one connection. It is kept after the connection has ended. It is guarded by
// Cluster.mu.
type record struct {
	id     int       // assigned by the proxy, from 1
	server string    // the name of its broker
	remote string    // the client's address
	opened time.Time // when the proxy accepted the connection

	clientID        uint64  // client_id in its INFO, or id if INFO has none
	hasServerID     bool    // INFO has a server_id. A test double without one may not answer PINGs.
	hasConnect      bool    // CONNECT was received
	name            string  // name in CONNECT
	library         library // as far as CONNECT shows it
	used            bool    // the client has subscribed or published on it
	handshakeNumber int     // its place in the order of all handshakes, from 1; 0 before its first PONG was sent
	isLoggedIn      bool    // the first PONG was delivered, or the client has subscribed without a PING
	hasSubAnswer    bool    // the broker has answered a PING that the proxy added
	gotMessage      bool    // a message was delivered
	closedByProxy   bool    // the proxy closed the connection before the client did
	delayed         bool    // a fault delayed its handshake
	doomed          bool    // a fault has begun that will close the connection

	staleAt      time.Time // when the broker sent 'Stale Connection'; zero if it has not
	handshakeAt  time.Time // when its first PONG was sent
	lastByte     time.Time // when the last byte from the client reached the broker
	pingSent     time.Time // when the client sent the oldest PING without a PONG; zero if all were answered
	lastMessage  time.Time // time of the last operation other than PING and PONG
	clientClosed time.Time // when the client closed its side; zero if it has not
	faultAt      time.Time // when the last fault that affects it began
	foundStale   time.Time // when the client reported it as stale, or dialed its silent broker again; zero if it has not
	moved        time.Time // when the client had a working replacement, and kept this connection open; zero if it has none
	ended        time.Time // when the connection was closed; zero if it is open

	subs    map[string]*subscription // by sid
	pulls   pulls
	pings   pingQueue
	inboxes inboxes // shared by all connections

	clientPings pingCount
	report      kitreport.Report // the latest one
	lines       transcript
}

// pingCount counts a client's own PINGs.
type pingCount struct {
	sent      int
	beforeSub int // sent before the first SUB
	answered  int // their PONGs were delivered
}

// isOpenAfterSub reports whether the first PING after the first SUB waits for its PONG.
func (c pingCount) isOpenAfterSub() bool { return c.answered <= c.beforeSub && c.beforeSub < c.sent }

// library is what the proxy knows about a client's library.
type library struct {
	isVigil        bool // such a client keeps a silent connection open while it dials again
	reportsSilence bool // CONNECT has the field mutual_ms, which Vigil's clients send to Vigil's broker
}

// libraryOf returns the library that has sent a CONNECT. text is its argument. Vigil's clients and nats.go
// both name the language go, but only nats.go always sends the field tls_required.
func libraryOf(connect *wire.ConnectLine, text string) library {
	reportsSilence := connect.ReportSilenceAfter > 0
	looksLikeVigil := connect.Lang == "go" && connect.NoResponders && !strings.Contains(text, `"tls_required"`)
	return library{isVigil: reportsSilence || looksLikeVigil, reportsSilence: reportsSilence}
}

// beforeSend records an operation that is about to be sent.
func (r *record) beforeSend(now time.Time, d Direction, op *operation) {
	r.lines.add(line{at: now, to: d, kind: op.kind, text: op.text, times: 1})
	if op.kind != wire.Ping && op.kind != wire.Pong {
		r.lastMessage = now
	}
	switch op.kind {
	case wire.Info:
		if info, err := wire.ParseInfo([]byte(op.arg)); err == nil {
			r.clientID = cmp.Or(info.ClientID, r.clientID)
			r.hasServerID = r.hasServerID || info.ServerID != ""
		}
	case wire.Connect:
		connect := wire.DefaultConnect()
		if connect.Merge([]byte(op.arg)) == nil {
			r.hasConnect = true
			r.name = connect.Name
			r.library = libraryOf(&connect, op.arg)
		}
	case wire.Sub:
		r.used = true
		r.clientPings.beforeSub = cmp.Or(r.clientPings.beforeSub, r.clientPings.sent)
		op.sub = &subscription{subject: op.subject, queue: op.queue}
		r.check(now, op, op.sub)
	case wire.Pub, wire.HPub:
		r.used = true
		r.inboxes.learn(op.reply)
		if request := r.pulls.add(op.subject, op.reply); request != nil {
			r.check(now, op, request)
		}
	case wire.Ping:
		if d == ToBroker {
			r.pings = append(r.pings, nil)
			r.clientPings.sent++
			r.pingSent = cmp.Or(r.pingSent, now)
		}
	case wire.Err:
		if d == FromBroker && strings.Contains(op.text, "Stale Connection") {
			r.staleAt = now
		}
	}
}

// check makes the proxy add a PING after op, whose PONG shows whether the broker has accepted sub. If the broker
// may not answer PINGs, sub counts as accepted at once.
func (r *record) check(now time.Time, op *operation, sub *subscription) {
	op.isChecked = r.hasServerID
	if op.isChecked {
		r.pings = append(r.pings, sub)
	} else {
		sub.accepted = now
	}
}

// afterAnswer updates the subscriptions when the broker has written an operation, even if a fault holds
// it back. It reports whether op is the PONG for a PING that the proxy has added.
func (r *record) afterAnswer(now time.Time, op *operation) (isAdded bool) {
	if sid, ok := removedSID(op.arg); ok && op.kind == wire.Err {
		r.refuse(sid, op.arg)
	}
	if op.status.Code == wire.StatusNoResponders {
		r.pulls.refuse(op.subject)
	}
	return r.pings.answer(now, op)
}

// refuse records that the broker has removed a subscription.
func (r *record) refuse(sid, reason string) {
	if sub := r.subs[sid]; sub != nil {
		sub.refusal = reason
	}
}

// afterDelivery updates the record after an operation was delivered: its subscriptions, and the PONG.
func (r *record) afterDelivery(d Direction, op *operation) {
	sub := r.subs[op.sid]
	switch {
	case op.kind == wire.Pong && d == FromBroker:
		r.isLoggedIn = true
		r.clientPings.answered++
		r.pingSent = time.Time{}
	case op.kind == wire.Sub:
		sidIsFree := sub == nil || sub.isRefused() // otherwise the broker ignores the SUB
		if sidIsFree && len(r.subs) < recordSubs {
			r.subs[op.sid] = op.sub
		}
	case sub == nil:
	case op.kind == wire.Unsub && op.max <= 0:
		delete(r.subs, op.sid)
	case op.kind == wire.Unsub:
		sub.limit = op.max
	case op.kind == wire.Msg || op.kind == wire.HMsg:
		sub.received++
		r.gotMessage = true
	}
	if sub != nil && sub.limit > 0 && sub.received >= sub.limit {
		delete(r.subs, op.sid)
	}
}

// countCovering returns how many subscriptions receive all messages to wanted, which may have wildcards.
func (r *record) countCovering(wanted string) (n int) {
	for _, sub := range r.subs {
		if sub.inEffect() && subject.Covers(sub.subject, wanted) {
			n++
		}
	}
	return n
}

// subscriptions returns the subscriptions for which wanted returns true, sorted. It leaves out inboxes,
// because a client may use other inboxes after a reconnect.
func (r *record) subscriptions(wanted func(*subscription) bool) []string {
	return r.allSubscriptions(func(sub *subscription) bool { return wanted(sub) && !r.inboxes.isInbox(sub.subject) })
}

// allSubscriptions is like subscriptions, but includes inboxes.
func (r *record) allSubscriptions(wanted func(*subscription) bool) (all []string) {
	for _, sub := range r.subs {
		if wanted(sub) {
			all = append(all, sub.String())
		}
	}
	slices.Sort(all)
	return all
}

// refusalText names a refused subscription and the broker's reason, as the end of a sentence. It returns ""
// if no subscription was refused.
func (r *record) refusalText() string {
	for _, sid := range slices.Sorted(maps.Keys(r.subs)) {
		if sub := r.subs[sid]; sub.isRefused() {
			return clip(fmt.Sprintf(" (the broker has refused %s: %s)", sub.subject, sub.refusal))
		}
	}
	return ""
}

// isClosed reports whether the connection was closed, from either side.
func (r *record) isClosed() bool {
	return r.closedByProxy || !r.clientClosed.IsZero() || !r.ended.IsZero()
}

// isWatched reports whether the client will report or close this connection if it becomes stale.
func (r *record) isWatched() bool {
	return r.report.State != "" && r.report.State != kitreport.Connecting
}

// mayBeInUse is false if the client reports that it does not rely on this connection.
func (r *record) mayBeInUse() bool {
	switch r.report.State {
	case kitreport.Connecting:
		// The client waits for a PONG. Earlier messages can block its reader, and a test double may send no PONG.
		return r.gotMessage || !r.hasServerID
	case kitreport.Standby:
		return r.used // a spare line with subscriptions
	case kitreport.Stale:
		return false
	}
	return true
}

// forgetEarlierLoss clears foundStale if the client has recovered from a loss before the last fault. It must notice that fault, too.
func (r *record) forgetEarlierLoss() {
	if r.report.State == kitreport.InUse && !r.foundStale.After(r.faultAt) {
		r.foundStale = time.Time{}
	}
}

// noticed reports whether the client or the broker has detected that the connection is stale.
func (r *record) noticed() bool { return !r.detectedAt().IsZero() }

// detectedAt is like noticedAt, but also counts the broker's 'Stale Connection'.
func (r *record) detectedAt() time.Time { return moment.First(r.noticedAt(), r.staleAt) }

// noticedAt returns when the client reported the connection as stale, closed it or made another one.
// It returns the zero time if the client has done none of these.
func (r *record) noticedAt() time.Time {
	return moment.First(moment.First(r.foundStale, r.moved), r.clientClosed)
}

// readyAt returns when the connection had finished its handshake, and had those of its subscriptions that
// cover one in required, which must be sorted.
func (r *record) readyAt(required []string) time.Time {
	at := r.handshakeAt
	for _, sub := range r.subs {
		if !sub.accepted.After(at) {
			continue
		}
		_, isSame := slices.BinarySearch(required, sub.String())
		if isSame || slices.ContainsFunc(required, sub.covers) {
			at = sub.accepted
		}
	}
	return at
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
	return fmt.Sprintf("client %s from %s\n%s", r.title(), r.remote, r.lines.text(formatTime))
}

// decimal formats a number.
func decimal(n uint64) string { return strconv.FormatUint(n, 10) }
