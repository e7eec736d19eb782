package api

import (
	"vigil/broker/internal/store"
	"vigil/internal/protocol/subject"
)

// A request can have a hundred thousand subjects or filters, and all streams wait while it is checked. So the checks
// search a tree, and do not compare all pairs. That is not enough for wildcards at different places: *.a must visit the
// first token of all other subjects. No known method is fast for all lists, so the checks also have a limit.

// ComparisonsPerWork converts comparisons to the unit of the meter.
const ComparisonsPerWork = 4

var errTooManyComparisons = ErrStreamConfig("too many subjects with wildcards at different places: checking them for overlaps needs more than %d comparisons", subject.MaxComparisons)

// PatternList finds the elements of a list of subjects or filters that overlap with a pattern.
type PatternList struct {
	patterns []string
	tree     subject.Tree[int] // with the indexes in patterns
	count    *subject.Comparisons
}

// NewPatternList returns a list whose searches add their comparisons to count.
func NewPatternList(patterns []string, count *subject.Comparisons) *PatternList {
	l := &PatternList{patterns: patterns, count: count}
	for i, pattern := range patterns {
		l.tree.Add(pattern, i)
	}
	return l
}

// first returns the lowest index from start on whose element conflicts with a pattern, or -1. conflict must be false
// for patterns that do not overlap. The caller must then call CheckComparisons.
func (l *PatternList) first(pattern string, start int, conflict func(a, b string) bool) (index int) {
	index = -1
	subject.SearchOverlapping(&l.tree, pattern, l.count, func(i int) {
		if i >= start && l.count.AddText(len(pattern)+len(l.patterns[i])) && conflict(pattern, l.patterns[i]) && (index < 0 || i < index) {
			index = i
		}
	})
	return index
}

// OverlapsAny reports whether an element overlaps with one of the patterns. The caller must then call CheckComparisons.
func (l *PatternList) OverlapsAny(patterns []string) bool {
	for i := 0; i < len(patterns) && !l.count.Exceeded(); i++ {
		if l.first(patterns[i], 0, subject.Overlap) >= 0 {
			return true
		}
	}
	return false
}

// hasConflict reports whether two of the patterns conflict, see PatternList.first. The caller must then call CheckComparisons.
func hasConflict(patterns []string, count *subject.Comparisons, conflict func(a, b string) bool) bool {
	if len(patterns) < 2 {
		return false
	}
	list := NewPatternList(patterns, count)
	for i := 0; i < len(patterns) && !count.Exceeded(); i++ {
		if list.first(patterns[i], i+1, conflict) >= 0 {
			return true
		}
	}
	return false
}

// eitherCovers reports whether one of two patterns matches all subjects of the other one.
func eitherCovers(a, b string) bool { return subject.Covers(a, b) || subject.Covers(b, a) }

// CheckComparisons returns an error if a check has needed too many comparisons. Its result is then incomplete.
func CheckComparisons(c *subject.Comparisons) *Error {
	if c.Exceeded() {
		return errTooManyComparisons
	}
	return nil
}

// MeterComparisons adds the work of a check to a meter.
func MeterComparisons(meter *store.Meter, c *subject.Comparisons) {
	meter.Add(c.Count() / ComparisonsPerWork)
}
