package jetstream

import (
	"vigil/broker/internal/store"
	"vigil/internal/subject"
)

// A request can have a hundred thousand subjects or filters, and all streams wait while it is checked. So the checks
// search a tree, and do not compare all pairs. That is not enough for wildcards at different places: *.a must visit the
// first token of all other subjects. No known method is fast for all lists, so the checks also have a limit.

// comparisonsPerWork converts comparisons to the unit of the meter.
const comparisonsPerWork = 4

var errTooManyComparisons = errStreamConfig("too many subjects with wildcards at different places: checking them for overlaps needs more than %d comparisons", maxComparisons)

// patternList finds the elements of a list of subjects or filters that overlap with a pattern.
type patternList struct {
	patterns []string
	tree     subjectTree[int] // with the indexes in patterns
	count    *comparisons
}

func newPatternList(patterns []string, count *comparisons) *patternList {
	l := &patternList{patterns: patterns, count: count}
	for i, pattern := range patterns {
		l.tree.add(pattern, i)
	}
	return l
}

// first returns the lowest index from start on whose element conflicts with a pattern, or -1. conflict must be false
// for patterns that do not overlap. The caller must then call checkComparisons.
func (l *patternList) first(pattern string, start int, conflict func(a, b string) bool) (index int) {
	index = -1
	searchOverlapping(&l.tree, pattern, l.count, func(i int) {
		if i >= start && l.count.addText(len(pattern)+len(l.patterns[i])) && conflict(pattern, l.patterns[i]) && (index < 0 || i < index) {
			index = i
		}
	})
	return index
}

// overlapsAny reports whether an element overlaps with one of the patterns. The caller must then call checkComparisons.
func (l *patternList) overlapsAny(patterns []string) bool {
	for i := 0; i < len(patterns) && !l.count.exceeded(); i++ {
		if l.first(patterns[i], 0, subject.Overlap) >= 0 {
			return true
		}
	}
	return false
}

// hasConflict reports whether two of the patterns conflict, see patternList.first. The caller must then call checkComparisons.
func hasConflict(patterns []string, count *comparisons, conflict func(a, b string) bool) bool {
	if len(patterns) < 2 {
		return false
	}
	list := newPatternList(patterns, count)
	for i := 0; i < len(patterns) && !count.exceeded(); i++ {
		if list.first(patterns[i], i+1, conflict) >= 0 {
			return true
		}
	}
	return false
}

// eitherCovers reports whether one of two patterns matches all subjects of the other one.
func eitherCovers(a, b string) bool { return subject.Covers(a, b) || subject.Covers(b, a) }

// checkComparisons returns an error if a check has needed too many comparisons. Its result is then incomplete.
func checkComparisons(c *comparisons) *apiError {
	if c.exceeded() {
		return errTooManyComparisons
	}
	return nil
}

// meterComparisons adds the work of a check to a meter.
func meterComparisons(meter *store.Meter, c *comparisons) { meter.Add(c.count() / comparisonsPerWork) }
