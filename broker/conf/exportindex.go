package conf

import (
	"cmp"
	"slices"
	"strings"

	"vigil/broker"
	"vigil/internal/protocol/subject"
)

// exportIndex finds the exports for an import, without a comparison with all others.
type exportIndex map[exporter]*exportedSubjects

// exporter selects the streams or the services of an account.
type exporter struct {
	account string
	service bool
}

// exportedSubjects are the subjects of an exporter.
type exportedSubjects struct {
	exact     map[string]*exportedSubject
	wildcards subject.Tree[*exportedSubject] // the entries of exact that have wildcards
}

// exportedSubject combines the exports of one subject. It is public if it has neither importers nor positions.
// So if a subject is exported twice, a restriction has priority.
type exportedSubject struct {
	subject   string
	order     int // among the subjects of its exporter, in the file
	importers map[string]bool
	positions []int // see export.position
	// first and last are the replies of the subject's first and last export.
	first, last broker.Replies
}

func (x exportIndex) add(e export) {
	from := exporter{e.account, e.service}
	if x[from] == nil {
		x[from] = &exportedSubjects{exact: make(map[string]*exportedSubject)}
	}
	subjects := x[from]
	s := subjects.exact[e.subject]
	if s == nil {
		s = &exportedSubject{subject: e.subject, order: len(subjects.exact), importers: make(map[string]bool), first: e.replies}
		subjects.exact[e.subject] = s
		if subject.HasWildcard(e.subject) {
			subjects.wildcards.Add(e.subject, s)
		}
	}
	s.last = e.replies
	switch {
	case e.position == 0: // a position has priority over importers, as in nats-server
		for _, name := range e.importers {
			s.importers[name] = true
		}
	case !slices.Contains(s.positions, e.position):
		s.positions = append(s.positions, e.position)
	}
}

// covering returns the exported subjects that cover a subject. If exactly this subject is exported,
// the others do not count.
func (x exportIndex) covering(from exporter, covered string) (found []*exportedSubject) {
	subjects := x[from]
	if subjects == nil {
		return nil
	}
	if s := subjects.exact[covered]; s != nil {
		return []*exportedSubject{s}
	}
	subject.VisitOverlapping(&subjects.wildcards, covered, func(s *exportedSubject) bool {
		if subject.Covers(s.subject, covered) {
			found = append(found, s)
		}
		return true
	})
	return found
}

// allows reports whether the exports allow an import.
func (x exportIndex) allows(i importEntry) bool {
	tokens := strings.Split(i.Subject, ".")
	namesImporter := func(position int) bool { return position <= len(tokens) && tokens[position-1] == i.importer }
	return slices.ContainsFunc(x.covering(exporter{i.Account, i.Service}, i.Subject), func(s *exportedSubject) bool {
		isPublic := len(s.importers) == 0 && len(s.positions) == 0
		return isPublic || s.importers[i.importer] || slices.ContainsFunc(s.positions, namesImporter)
	})
}

// service returns the replies of the account's service that covers a subject, or nil without one. The last
// export of exactly this subject has priority. Otherwise the first one in the file applies.
func (x exportIndex) service(account, covered string) *broker.Replies {
	found := x.covering(exporter{account, true}, covered)
	switch {
	case len(found) == 0:
		return nil
	case found[0].subject == covered:
		return &found[0].last
	}
	return &slices.MinFunc(found, func(a, b *exportedSubject) int { return cmp.Compare(a.order, b.order) }).first
}
