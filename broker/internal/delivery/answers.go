package delivery

import (
	"bytes"
	"sync/atomic"
)

// answerSeries lets a participant's answers to one client share a route. Their subjects differ only in the last token,
// such as _INBOX.a.1 and _INBOX.a.2, and each is used once. The shared route is that of lookupUncached.
type answerSeries struct {
	last      []byte // the subject of the last answer
	prefixLen int    // the length of last without its last token
	isChecked bool   // checkSeries has run for this prefix
	// tableVersion is not nil while the route is shared. It and version are like those of a route.
	tableVersion *atomic.Uint64
	version      uint64
}

// continues reports whether only the last token of a subject differs from that of the last answer.
func (s *answerSeries) continues(subject []byte) bool {
	n := s.prefixLen
	if n == 0 || len(subject) <= n || !bytes.Equal(subject[:n], s.last[:n]) {
		return false
	}
	return bytes.IndexByte(subject[n:], '.') < 0 && !bytes.Equal(subject[n:], s.last[n:])
}

// lookupAnswer is like lookup, for a subject that is probably used only once.
func (p *publisher) lookupAnswer(subject []byte) *route {
	p.dropStale()
	if u := p.uncached; u != nil && p.canShareRoute(&u.series, subject) {
		u.series.last = append(u.series.last[:0], subject...)
		return &u.route
	}
	r := p.lookup(subject)
	u := p.uncached
	if u == nil || r != &u.route {
		return r
	}
	s := &u.series
	continues := s.continues(subject)
	s.last = append(s.last[:0], subject...)
	switch {
	case !continues:
		s.prefixLen, s.isChecked = bytes.LastIndexByte(subject, '.')+1, false
	case !s.isChecked:
		p.checkSeries(subject)
	}
	return r
}

func (p *publisher) canShareRoute(s *answerSeries, subject []byte) bool {
	return s.tableVersion != nil && s.tableVersion.Load() == s.version && s.continues(subject) &&
		!p.routes.hasLiteral(subject) && p.client.host.LinksOf(subject, nil) == nil
}

// checkSeries looks up the uncached route again, and shares it if it is right for any last token. canShareRoute checks
// the exceptions: subscriptions without wildcards, and links.
func (p *publisher) checkSeries(subject []byte) {
	u := p.uncached
	tableVersion := p.routes.version(subject)
	version := tableVersion.Load() // before the lookup, so that no change is missed
	isShared := subject[0] != '$' && p.grant.Permissions == nil && p.routes.ignoresLastToken(subject)
	r := p.lookupUncached(subject)
	u.series.isChecked = true
	if isShared && r.single && len(u.match.Plain) == 1 && !r.plain[0].sub.Owner.grant.Load().Permissions.LimitsReceiving() {
		u.series.tableVersion, u.series.version = tableVersion, version
	}
}

// hasLiteral reports whether a subject has a subscription without wildcards.
func (t *Table) hasLiteral(published []byte) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.router.HasLiteral(published)
}

// ignoresLastToken reports whether a subject has only wildcard subscriptions, and has the same ones with any last token.
func (t *Table) ignoresLastToken(published []byte) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.peers) == 0 && !t.router.HasLiteral(published) && !t.router.MayNameLastToken(published)
}
