package store

import (
	"cmp"
	"slices"
)

// After the last message of a subject was deleted, the index has only an upper limit for the previous
// one. The functions in this file search for it.

// lastOf returns the sequence of a subject's last message. If that is unknown because the last
// message was deleted, lastOf searches for the previous one.
func (st *Stream) lastOf(info *subjectInfo) uint64 {
	st.searchLast(info, Budget{})
	return info.last
}

// KnowsAllLast reports whether the last message of every subject is known without a search.
func (st *Stream) KnowsAllLast() bool { return st.subjects.lastUnknown.Len() == 0 }

// PrepareLastOf does a part of the work of LastOf and LastSeqOf. It returns true if these then need no search.
func (st *Stream) PrepareLastOf(subject []byte, budget Budget) (ready bool) {
	if st.KnowsAllLast() {
		return true
	}
	info := infoOf(&st.subjects, subject)
	return info == nil || st.searchLast(info, budget)
}

// searchLast does a part of the search of lastOf. It reports whether info.last is then exact.
func (st *Stream) searchLast(info *subjectInfo, budget Budget) (found bool) {
	if !st.subjects.isLastUnknown(info.name) {
		return true
	}
	st.meter.Add(lookupWork)
	last := info.first
	if found = st.hasOnlyFirst(info); !found {
		last, found = st.searchBack(Filter{info.name}, info.last, budget)
	}
	if info.last = last; found {
		st.subjects.lastUnknown.Delete(info.name)
	}
	return found
}

// hasOnlyFirst reports whether info.first is the only message of a subject.
func (st *Stream) hasOnlyFirst(info *subjectInfo) bool {
	return info.count == 1 && st.has(info.first, info.name)
}

// searchBack searches for the last message up to the sequence last that a filter selects. If done is
// set, seq is its sequence, or 0 without such a message. Otherwise seq is the argument last for the
// next call.
func (st *Stream) searchBack(f Filter, last uint64, budget Budget) (seq uint64, done bool) {
	next, remaining := st.CountBack(f, last+1, 1, budget)
	if remaining == 0 || next == 0 {
		return next, true
	}
	return next - 1, false
}

// findLastMessages makes the field last of several subjects exact. It reads no message twice.
func (st *Stream) findLastMessages(infos []*subjectInfo) {
	infos = slices.DeleteFunc(slices.Clone(infos), func(info *subjectInfo) bool {
		only := st.hasOnlyFirst(info)
		if only {
			info.last = info.first
		}
		return only
	})
	slices.SortFunc(infos, func(a, b *subjectInfo) int { return cmp.Compare(b.last, a.last) })
	wanted := make(map[string]*subjectInfo) // the subjects whose limit the search has reached
	for len(infos) > 0 {
		wanted[infos[0].name] = infos[0]
		end := infos[0].last + 1
		infos = infos[1:]
		for loc := range st.messagesBefore(end) {
			m := loc.message()
			for ; len(infos) > 0 && infos[0].last >= m.Seq; infos = infos[1:] {
				wanted[infos[0].name] = infos[0]
			}
			if info := wanted[string(m.Subject)]; info != nil {
				info.last = m.Seq
				if delete(wanted, info.name); len(wanted) == 0 {
					break
				}
			}
		}
	}
}
