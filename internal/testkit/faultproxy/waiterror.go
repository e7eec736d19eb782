package faultproxy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/internal/base/units"
)

// This file writes error messages: a line that describes the failure, then the timeline, then the
// last operations of the clients that the failure is about.

// WaitError is returned if a wait took too long, or if a check has failed.
type WaitError struct {
	Text string // describes the failure in one line
	// Brief has the events since the last fault, and the last operations of the clients that the
	// failure is about.
	Brief    string
	Timeline string // the complete timeline
	Err      error  // the error of the context, or nil
}

// Error returns Text and Brief.
func (e *WaitError) Error() string { return e.Text + "\n" + e.Brief }

// Unwrap returns Err.
func (e *WaitError) Unwrap() error { return e.Err }

// errorLocked returns a WaitError. conns are the connections that the failure is about.
func (p *Proxy) errorLocked(text string, conns []*record, err error) error {
	p.reported = true
	return &WaitError{Text: text, Brief: p.briefLocked(conns), Timeline: p.timelineLocked(), Err: err}
}

// MarkReported is called to log the latest events of a failed test only once. It returns false if it was
// called before in the cluster, or if a method has returned a [WaitError], which contains these events.
func (p *Proxy) MarkReported() (isFirst bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isFirst = !p.reported
	p.reported = true
	return isFirst
}

// Brief returns a summary for a failed test: the messages of Publish that were sent to no client, the
// events since the last fault, and the last operations of the clients that sent data most recently. It
// returns "" if no client has ever connected.
func (p *Proxy) Brief() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	conns := p.recordsLocked()
	if len(conns) == 0 {
		return ""
	}
	slices.SortStableFunc(conns, func(a, b *record) int { return b.lastByte.Compare(a.lastByte) })
	brief := p.briefLocked(conns)
	if missed := p.messages.missed(">"); len(missed) > 0 {
		first := p.messages.at(missed[0]).subject
		which := "message %s of Publish, to %s, was sent to no client"
		if len(missed) > 1 {
			which = "messages %s of Publish, the first to %s, were sent to no client"
		}
		brief = fmt.Sprintf(which+"\n%s", ranges(missed), clip(first), brief)
	}
	return brief
}

// briefConns is the number of connections whose operations WaitError.Brief contains.
const briefConns = 3

// maxListed is the maximum number of items that joinSome lists.
const maxListed = 4

// briefLocked returns the text of WaitError.Brief. conns are the connections that the failure is about.
// The text begins with the last fault. If the client of such a connection has not recovered from an
// earlier fault yet, the text begins with that one.
func (p *Proxy) briefLocked(conns []*record) string {
	var from time.Time
	if p.lastFault != nil {
		from = p.lastFault.at
		for _, l := range p.lastFault.expected {
			if l.fault != nil && slices.Contains(conns, l.record) && l.fault.at.Before(from) {
				from = l.fault.at
			}
		}
	}
	var b strings.Builder
	brief := p.timeline.brief(from)
	p.writeLocked(&b, &brief, func(r *record) bool { return slices.Contains(conns, r) })
	for _, r := range conns[:min(len(conns), briefConns)] {
		fmt.Fprintf(&b, "last operations of %s, > to the broker, < to the client:\n%s", r.describe(), r.lines.excerpt(p.sinceStart))
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// joinSome lists the first items with "; " between them, and then the number of the remaining ones.
func joinSome[T any](all []T, text func(T) string) string {
	var parts []string
	for _, item := range all[:min(len(all), maxListed)] {
		parts = append(parts, text(item))
	}
	if more := len(all) - maxListed; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}

// clientsText returns the number of clients as text, and their name if it is not "".
func clientsText(n int, name string) string {
	switch {
	case name == "":
		return units.Count(n, "client")
	case n == 1:
		return fmt.Sprintf("client %q", name)
	}
	return fmt.Sprintf("%d clients called %q", n, name)
}

// ofClient returns " of client NAME", or "" without a name.
func ofClient(name string) string {
	if name == "" {
		return ""
	}
	return fmt.Sprintf(" of client %q", name)
}

// describe names the connection in a sentence: by the client's name or, without one, by its address.
func (r *record) describe() string {
	if r.name == "" {
		return fmt.Sprintf("connection %d from %s", r.id, r.remote)
	}
	return fmt.Sprintf("%q (connection %d)", clip(r.name), r.id)
}

// describeSubscribed names the connection and its subscriptions.
func (r *record) describeSubscribed() string {
	return r.describe() + ", " + subsText(r.subscriptions((*subscription).inEffect)) + r.refusalText()
}

// String names the connection and its subscriptions.
func (l lostConn) String() string { return l.describe() + ", " + subsText(l.subs) }

// recordsOf returns the records of the connections.
func recordsOf(all []lostConn) (records []*record) {
	for _, l := range all {
		records = append(records, l.record)
	}
	return records
}

// obstacleLocked returns the reason why clients cannot connect now, as the end of a sentence. It returns
// "" if they can.
func (p *Proxy) obstacleLocked() string {
	switch {
	case p.backend == nil:
		return "; the broker is down until Restart"
	case p.brokerFaults.frozen:
		return "; the broker is frozen until Thaw"
	case p.brokerFaults.blackHole != 0:
		return "; a black hole holds data back until Heal"
	case p.lameDuck:
		return "; the broker is a lame duck until Restart"
	case p.refusing:
		return "; connections are refused until Heal"
	case p.silent:
		return "; new connections get no answer until Heal"
	}
	return ""
}

// explainMissing names the missing connections, each with the reason why it was not replaced. missing and
// free are the results of matchLocked.
func explainMissing(missing, free []lostConn) string {
	are := "are"
	if len(missing) == 1 {
		are = "is"
	}
	return fmt.Sprintf("%d %s not: %s", len(missing), are, joinSome(missing, func(l lostConn) string { return l.describe() + " " + l.reason(free) }))
}

// explainUnusedLocked names a new connection of a missing client that is not in use yet, as the end of a sentence. It returns
// "" without such a connection.
func (p *Proxy) explainUnusedLocked(missing []lostConn) string {
	for _, r := range p.openLocked() {
		isUnused := r.isLoggedIn && !r.noticed() && !r.mayBeInUse()
		if isUnused && slices.ContainsFunc(missing, func(l lostConn) bool { return l.name == r.name }) {
			return "; " + r.describe() + " has logged in, but does not use that connection yet"
		}
	}
	return ""
}

// reason explains why a lost connection was not replaced. free are the working connections that
// replace no lost one.
func (l lostConn) reason(free []lostConn) string {
	if !l.isClosed() && !l.noticed() {
		return "still has its old connection, on which nothing arrives"
	}
	if i := slices.IndexFunc(free, func(w lostConn) bool { return w.name == l.name }); i >= 0 {
		lacks := slices.DeleteFunc(slices.Clone(l.subs), func(sub string) bool { return coverAll(free[i].subs, []string{sub}) })
		return fmt.Sprintf("is connected again (connection %d), but not %s%s", free[i].id, subsText(lacks), free[i].refusalText())
	}
	if i := slices.IndexFunc(free, func(w lostConn) bool {
		return len(l.subs) > 0 && coverAll(w.subs, l.subs)
	}); i >= 0 {
		return fmt.Sprintf("has not connected again; %s has its subscriptions, but not its name: a client must keep its name", free[i].describe())
	}
	return "has not connected again; it was " + subsText(l.subs)
}

// affectedRecords returns the missing connections, and the free connections of the same clients.
func affectedRecords(missing, free []lostConn) []*record {
	about := recordsOf(missing)
	for _, w := range free {
		if slices.ContainsFunc(missing, func(l lostConn) bool { return l.name == w.name }) {
			about = append(about, w.record)
		}
	}
	return about
}
