package faultproxy

//vigil:pure

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"vigil/internal/protocol/kitreport"
)

// This file decides which of the connections that a fault has affected must be replaced by their
// clients, and which connections replace them. It does no I/O and takes no locks.

// impact is the effect of a fault on connections. A fault with impactCloseConns or impactVanish affects only
// existing connections, so it fails if its scope has none.
type impact uint8

const (
	impactNone       impact = iota // no client needs to reconnect
	impactHoldsData                // data is held back; clients may reconnect, or keep their connections
	impactReconnect                // the broker closes connections later, and their clients reconnect
	impactCloseConns               // existing connections are closed
	impactVanish                   // existing connections are lost, but clients get no FIN or RST
)

// faultEffect is a fault that affected clients.
type faultEffect struct {
	at     time.Time
	text   string // such as "Crash: vanished without a FIN"
	name   string // such as "Crash"
	impact impact
}

// silent reports whether clients must detect the fault by themselves, because they get no FIN or RST.
func (f *faultEffect) silent() bool { return f.impact == impactHoldsData || f.impact == impactVanish }

// affectedConns has the connections that a fault affected, as they were when the fault began.
type affectedConns struct {
	*faultEffect
	handshakes int // value of Cluster.handshakes at that time
	lastID     int // value of Cluster.lastID at that time
	// hit are the connections that the fault affected, and connections whose clients had not noticed
	// an earlier fault.
	hit []lostConn
	// expected are the connections that must work again after the reconnect, or be replaced: all
	// connections that were open when the fault began, and those that were lost in an earlier fault and not
	// replaced yet.
	expected []lostConn
	idRange  map[string][2]int // lowest and highest id in expected, by client name
	// reported has the states that the clients had reported when the fault began.
	reported map[*record]kitreport.State
	// isOver is set by a later fault that affects no connection, if clients had connected in between. A login alone does
	// not show the end of a fault: its PONG may have been on its way when the fault began.
	isOver bool
}

// setExpected sets expected and idRange.
func (a *affectedConns) setExpected(all []lostConn) {
	sortByID(all)
	a.expected, a.idRange = all, make(map[string][2]int)
	for _, l := range all {
		first, ok := a.idRange[l.name]
		if !ok {
			first[0] = l.id
		}
		a.idRange[l.name] = [2]int{first[0], l.id}
	}
}

// lostConn is the state of a connection when a fault began. The same type is used for the connections
// that may replace a lost one.
type lostConn struct {
	*record
	fault *faultEffect // the fault that affected the connection, or nil
	subs  []string     // from record.subscriptions
	key   string       // name and subscriptions; connections with the same key can replace each other
	idle  bool         // the client had not subscribed or published on the connection
	// incomplete is set if the client had not yet restored all its subscriptions after an earlier
	// fault. subs then has the complete list.
	incomplete bool
}

// newLostConn returns the state of a connection when a fault begins.
func newLostConn(r *record) lostConn {
	return lostConn{record: r, idle: !r.used}.withSubs(r.subscriptions((*subscription).mayBeInEffect))
}

// newReplacement returns the present state of a connection that may replace a lost one.
func newReplacement(r *record) lostConn {
	return lostConn{record: r, idle: !r.used}.withSubs(r.subscriptions((*subscription).inEffect))
}

// withSubs returns a copy of l with the subscriptions subs.
func (l lostConn) withSubs(subs []string) lostConn {
	l.subs, l.key = subs, l.name+"\n"+strings.Join(subs, "\n")
	return l
}

func sortByID(all []lostConn) { slices.SortFunc(all, func(a, b lostConn) int { return a.id - b.id }) }

// withFault returns the connections that a fault affected. If name is not "", it returns only those of
// the client with that name.
func withFault(all []lostConn, name string) []lostConn {
	return slices.DeleteFunc(slices.Clone(all), func(l lostConn) bool { return l.fault == nil || name != "" && l.name != name })
}

// detection sorts the connections that faults have affected by what their clients have done.
type detection struct {
	total   int
	unaware []lostConn // their clients have not noticed the fault yet
	slow    []lostConn // their clients have noticed it after the limit
	late    []lostConn // closed by the proxy before their clients noticed a silent fault
	closed  []lostConn // closed by a fault such as Kill

	settledAt time.Time // when settleTime has passed for all reports; zero without any
}

// newDetection sorts hit. Clients must notice within limit after their fault; 0 means no limit.
func newDetection(hit []lostConn, limit time.Duration) detection {
	d := detection{total: len(hit)}
	for _, l := range hit {
		switch {
		case limit > 0 && l.detectedAt().Sub(l.fault.at) > limit:
			d.slow = append(d.slow, l)
		case l.isWatched() && !l.foundStale.IsZero():
			d.settledAt = latest(d.settledAt, latest(l.foundStale, l.fault.at).Add(settleTime))
		case l.noticed():
		case !l.closedByProxy:
			d.unaware = append(d.unaware, l)
		case l.fault.silent():
			d.late = append(d.late, l)
		default:
			d.closed = append(d.closed, l)
		}
	}
	return d
}

// No client detects a silent broker within spareMaxAge. So if a client closes a connection within
// spareMaxAge after a silent fault, the fault is not the reason.
const spareMaxAge = 100 * time.Millisecond

// isSpare reports whether a connection need not be replaced, because its client had more than it needs.
// The client's report decides that. Without one, a spare connection has not subscribed or published, and its
// client has others. There are two kinds:
//
//   - A standby connection, which Vigil's clients open while they suspect the broker. These clients
//     are recognized by the field mutual_ms of their CONNECT, or because they close the connection
//     within spareMaxAge.
//   - A connection whose handshake was delayed by a fault. The client may have abandoned it and
//     connected again.
func (a *affectedConns) isSpare(l lostConn) bool {
	if a.reported[l.record] == kitreport.Standby {
		return true
	}
	if !l.idle {
		return false
	}
	silentFault := l.fault != nil && l.fault.silent()
	closedAtOnce := silentFault && !l.clientClosed.IsZero() && l.clientClosed.Sub(l.fault.at) < spareMaxAge
	standby := l.library.reportsSilence || closedAtOnce
	ids := a.idRange[l.name]
	hasOlder, hasOthers := ids[0] < l.id, ids[0] != ids[1]
	if a.reported[l.record] == kitreport.InUse && !closedAtOnce {
		return false
	}
	return standby && hasOlder || l.delayed && hasOthers
}

// required returns the expected connections without the spare ones.
func (a *affectedConns) required() []lostConn {
	return slices.DeleteFunc(slices.Clone(a.expected), a.isSpare)
}

// replacement is a working connection, and the wanted one that it replaces.
type replacement struct{ wanted, working lostConn }

// readyAt returns since when the working connection replaces the wanted one.
func (r replacement) readyAt() time.Time { return r.working.readyAt(r.wanted.subs) }

// isAwaited reports whether a fault has affected the wanted connection, and its client has this name, if that is not "".
func (r replacement) isAwaited(name string) bool {
	return r.wanted.fault != nil && (name == "" || r.wanted.name == name)
}

// lacksLastPong reports whether one of Vigil's clients still waits for the PONG after its SUBs, which ends its
// reconnect. If the test's next fault held that PONG back, the client would wait as for a slow login.
func (r replacement) lacksLastPong() bool {
	w := r.working
	hasResubscribed := w.record != r.wanted.record && len(r.wanted.subs) > 0
	awaitsPong := w.hasServerID && w.clientPings.isOpenAfterSub()
	return hasResubscribed && w.library.isVigil && awaitsPong
}

// matching is the result of match.
type matching struct {
	pairs   []replacement
	missing []lostConn // wanted connections without a replacement
	free    []lostConn // working connections that replace none
}

// match finds a replacement for each wanted connection among the working ones. A connection that still
// works replaces itself. Otherwise the replacement is a connection of a client with the same name.
// match prefers one with the same subscriptions, and also accepts one with more.
func match(wanted, working []lostConn) (m matching) {
	works := make(map[*record]bool)
	for _, w := range working {
		works[w.record] = true
	}
	stays := make(map[*record]bool) // wanted connections that still work
	for _, l := range wanted {
		// If a connection was idle, its client may have used it since, in place of another one.
		stays[l.record] = works[l.record] && !l.idle && !l.incomplete
	}
	byKey := make(map[string][]lostConn) // the other working connections
	for _, w := range working {
		if !stays[w.record] {
			byKey[w.key] = append(byKey[w.key], w)
		}
	}
	// First look for replacements with the same name and subscriptions.
	var unmatched []lostConn
	for _, l := range wanted {
		same := byKey[l.key]
		switch {
		case stays[l.record]:
			m.pairs = append(m.pairs, replacement{l, l})
		case len(same) > 0:
			m.pairs = append(m.pairs, replacement{l, same[0]})
			byKey[l.key] = same[1:]
		default:
			unmatched = append(unmatched, l)
		}
	}
	for _, same := range byKey { // those that have replaced none so far
		m.free = append(m.free, same...)
	}
	sortByID(m.free)
	// Then also accept replacements with more subscriptions.
	for _, l := range unmatched {
		i := slices.IndexFunc(m.free, func(w lostConn) bool { return w.name == l.name && len(w.subs) > 0 && coverAll(w.subs, l.subs) })
		if i < 0 {
			m.missing = append(m.missing, l)
			continue
		}
		m.pairs = append(m.pairs, replacement{l, m.free[i]})
		m.free = slices.Delete(m.free, i, i+1)
	}
	return m
}

// matchWithTakeovers is like match, but a connection that still works may take the place of a lost one, if
// another connection takes its own place. A client that is subscribed at two servers does that.
func matchWithTakeovers(wanted, working []lostConn) matching {
	m := match(wanted, working)
	if len(m.missing) == 0 {
		return m
	}
	unbound := slices.Clone(wanted)
	for i := range unbound {
		unbound[i].incomplete = true // so that it need not replace itself
	}
	if other := match(unbound, working); len(other.missing) == 0 {
		return other
	}
	return m
}

// matchMoves finds the clients that have replaced a silent connection without closing it. noticed are the
// connections whose clients are known to have noticed the fault, and unaware the others. fresh are the
// working connections that were made after the fault.
func matchMoves(noticed, unaware, fresh []lostConn) []replacement {
	m := match(noticed, fresh)
	for _, l := range m.missing { // a new connection with this name may still lack its subscriptions
		if i := slices.IndexFunc(m.free, func(w lostConn) bool { return w.name == l.name }); i >= 0 {
			m.free = slices.Delete(m.free, i, i+1)
		}
	}
	return match(unaware, m.free).pairs
}

// addMissing returns the connections to expect after a further fault: the current ones, and the missing
// ones of the earlier fault. If a client has reconnected but not yet restored all its subscriptions, its
// new connection is marked incomplete, and gets the subscriptions of the old one.
func addMissing(current, missing, free []lostConn) []lostConn {
	index := make(map[*record]int) // in current
	for i, w := range current {
		index[w.record] = i
	}
	for _, l := range missing {
		if i, ok := index[l.record]; ok { // it still exists, but a fault holds its data back
			if current[i].fault == nil {
				current[i].fault = l.fault
			}
			continue
		}
		next := -1        // index in free of the incomplete replacement
		if l.isClosed() { // look for a later connection of the client that has only some of the subscriptions
			next = slices.IndexFunc(free, func(w lostConn) bool {
				_, ok := index[w.record]
				return ok && w.name == l.name && w.handshakeNumber > l.handshakeNumber && coverAll(l.subs, w.subs)
			})
		}
		if next < 0 {
			current = append(current, l)
			continue
		}
		i := index[free[next].record]
		current[i] = current[i].withSubs(l.subs)
		current[i].incomplete, current[i].fault = true, cmp.Or(current[i].fault, l.fault)
		free = slices.Delete(free, next, next+1)
	}
	return current
}
