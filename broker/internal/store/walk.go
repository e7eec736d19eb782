package store

import (
	"iter"
	"slices"

	"vigil/internal/protocol/subject"
)

// SubjectWalk visits the subjects that a filter selects, in steps. The stream may change between
// the steps. The walk visits no subject twice, and misses none that exists all the time.
type SubjectWalk struct {
	filter Filter
	all    bool // the filter was empty
	// The walk continues with the pattern filter[pattern], at the name from.
	pattern int
	from    string
}

// NewSubjectWalk returns a walk that has visited nothing yet.
func NewSubjectWalk(f Filter) SubjectWalk {
	if len(f) == 0 {
		return SubjectWalk{filter: Filter{">"}, all: true}
	}
	return SubjectWalk{filter: f}
}

// Walk calls visit for the next subjects, until that returns false. It also returns if the
// budget is spent. Walk reports whether all subjects are visited. visit must not change the stream.
func (st *Stream) Walk(w *SubjectWalk, budget Budget, visit func(name string, s Subject) bool) (done bool) {
	return w.advance(&st.subjects, budget, func(info *subjectInfo) bool {
		return st.searchLast(info, budget) && visit(info.name, Subject{info.count, info.last})
	})
}

// advance calls visit for the next subjects, until the budget is spent. If visit returns
// false, advance returns, and its next call begins with the same subject.
func (w *SubjectWalk) advance(x *subjectIndex, budget Budget, visit func(*subjectInfo) bool) (done bool) {
	for begun := false; !w.done(); w.pattern, w.from, begun = w.pattern+1, "", true {
		if begun && budget.Spent() {
			return false
		}
		pattern, earlier := w.filter[w.pattern], w.filter[:w.pattern]
		prefix, literal := subject.LiteralPrefix(pattern), !subject.HasWildcard(pattern)
		for info := range x.withPrefix(prefix, w.from) {
			if literal && info.name != pattern {
				break
			}
			selected := w.all || literal || subject.Match(pattern, info.name)
			if begun && budget.Spent() || selected && !matchesAny(earlier, info.name) && !visit(info) {
				w.from = info.name
				return false
			}
			if begun = true; selected {
				x.meter.Add(len(earlier) / 4)
			}
		}
	}
	return true
}

func (w *SubjectWalk) done() bool { return w.pattern == len(w.filter) }

// locate reports whether the filter selects a subject, and whether the walk is past its place.
func (w *SubjectWalk) locate(name []byte) (selected, passed bool) {
	i := slices.IndexFunc(w.filter, func(pattern string) bool { return w.all || Filter{pattern}.Matches(name) })
	return i >= 0, i >= 0 && (i < w.pattern || i == w.pattern && string(name) < w.from)
}

// SubjectsFrom returns the subjects that begin with prefix, with the numbers of their messages. They
// are sorted by name, and names below from are left out. The stream must not be changed during the
// loop.
func (st *Stream) SubjectsFrom(prefix, from string) iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for info := range st.subjects.withPrefix(prefix, from) {
			if !yield(info.name, info.count) {
				return
			}
		}
	}
}
