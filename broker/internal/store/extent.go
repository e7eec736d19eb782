package store

import (
	"math"
	"slices"

	"vigil/internal/protocol/subject"
)

// A filter with wildcards can cover a million subjects, so they are added up in steps. The stream
// applies each change to the sums of the subjects that were already visited. So the result is exact
// after the last step, and stays exact for a while.

// extent has the results of [Stream.Extent] for the subjects that its walk has passed.
type extent struct {
	walk               SubjectWalk
	first, last, count uint64
	// unfinished is set if a caller needs further steps.
	unfinished bool
	// work is the work that the walk has needed. idle is the work that changes of the stream have needed since the
	// last use.
	work, idle int
}

const (
	// maxExtents is the number of extents that a stream keeps up to date.
	maxExtents = 32
	// maxIdle limits extent.idle for an unfinished extent. Above it, the caller has given up.
	maxIdle = 1 << 22
	// idlePerWait is added to extent.idle when another caller waits for the place.
	idlePerWait = maxIdle >> 12
)

// Extent returns the number of messages that a filter selects, and limits for their sequences:
// first <= sequence <= last. The limits need not be exact: first and last can be sequences that the
// filter does not select.
func (st *Stream) Extent(f Filter) (first, last, count uint64) {
	if len(f) == 0 {
		return st.first, st.last, st.messages
	}
	x := st.extentOf(f)
	if x == nil || !x.walk.done() {
		x = &extent{first: math.MaxUint64}
		for info := range st.subjects.matching(f) {
			x.add(info.first, info.last, info.count)
		}
	}
	return min(x.first, st.last+1), x.last, x.count
}

// PrepareExtent does a part of the work of Extent. It returns true if Extent then needs little time.
func (st *Stream) PrepareExtent(f Filter, budget Budget) (ready bool) {
	if !st.subjects.selectsFew(f) {
		return st.advanceExtent(f, budget) != nil
	}
	if st.KnowsAllLast() { // otherwise a caller of PrepareLast may still need the extent
		st.releaseExtent(f)
	}
	return true
}

// releaseExtent records that no caller needs further steps for a filter, because the stream has
// changed so that the index has the answer. Otherwise the extent would be updated until maxIdle.
func (st *Stream) releaseExtent(f Filter) {
	if x := st.extentOf(f); x != nil {
		x.unfinished = false
	}
}

// advanceExtent continues the extent of a filter. It returns nil if that needs further calls.
func (st *Stream) advanceExtent(f Filter, budget Budget) *extent {
	x := st.extentOf(f)
	if x == nil {
		if len(st.extents) == maxExtents {
			// An unfinished extent is not replaced. If many replaced each other, none would end.
			i := slices.IndexFunc(st.extents, func(x *extent) bool { return !x.isAwaited() })
			if i < 0 {
				for _, x := range st.extents {
					x.idle += idlePerWait
				}
				return nil
			}
			st.extents = slices.Delete(st.extents, i, i+1)
		}
		x = &extent{walk: NewSubjectWalk(slices.Clone(f)), first: math.MaxUint64}
		st.extents = append(st.extents, x)
	}
	meter := st.meter
	start := meter.Work()
	done := x.walk.advance(&st.subjects, budget, func(info *subjectInfo) bool {
		x.add(info.first, info.last, info.count)
		return true
	})
	x.work, x.idle, x.unfinished = x.work+meter.Since(start), 0, !done
	if !done {
		return nil
	}
	return x
}

// AbandonExtents drops the results of all calls of PrepareExtent that need further steps.
func (st *Stream) AbandonExtents() {
	st.extents = slices.DeleteFunc(st.extents, func(x *extent) bool { return x.unfinished })
}

func (st *Stream) extentOf(f Filter) *extent {
	for _, x := range st.extents {
		if slices.Equal(x.walk.filter, f) {
			return x
		}
	}
	return nil
}

func (x *extent) isAwaited() bool { return x.unfinished && x.idle <= maxIdle }

func (x *extent) add(first, last, count uint64) {
	x.first, x.last, x.count = min(x.first, first), max(x.last, last), x.count+count
}

// updateExtents must be called when a message is added or removed. It drops an extent as soon as its
// updates have cost more than its walk.
func (st *Stream) updateExtents(seq uint64, name []byte, added bool) {
	st.extents = slices.DeleteFunc(st.extents, func(x *extent) bool {
		switch _, passed := x.walk.locate(name); {
		case passed && added:
			x.add(seq, seq, 1)
		case passed:
			x.count--
		}
		x.idle += len(x.walk.filter)
		return x.idle > x.work && !x.isAwaited()
	})
}

// LastSeq returns the sequence of the last message that a filter selects, or 0. The filter must not
// be empty.
func (st *Stream) LastSeq(f Filter) uint64 {
	if f.isLiteral() {
		return st.LastSeqOf([]byte(f[0]))
	}
	if st.indexHasLast(f) {
		var last uint64
		for info := range st.subjects.matching(f) {
			last = max(last, info.last)
		}
		return last
	}
	for !st.PrepareLast(f, Budget{}) {
	}
	return st.extentOf(f).last
}

// indexHasLast reports whether a short look at the index finds the last message that a filter selects.
func (st *Stream) indexHasLast(f Filter) bool { return st.KnowsAllLast() && st.subjects.selectsFew(f) }

// PrepareLast does a part of the work of LastSeq. It returns true if LastSeq then needs no search.
func (st *Stream) PrepareLast(f Filter, budget Budget) (ready bool) {
	if f.isLiteral() {
		return st.PrepareLastOf([]byte(f[0]), budget)
	}
	if st.indexHasLast(f) {
		st.releaseExtent(f)
		return true
	}
	x := st.advanceExtent(f, budget)
	if x == nil {
		return false
	}
	if x.count == 0 {
		x.last = 0
		return true
	}
	x.last, ready = st.searchBack(f, x.last, budget)
	x.unfinished = !ready
	return ready
}

// isLiteral reports whether the filter is one subject without wildcards.
func (f Filter) isLiteral() bool { return len(f) == 1 && !subject.HasWildcard(f[0]) }
