package store

import "slices"

// LastMessages finds the last message of each subject that a filter selects, in steps. Messages
// that are stored between the steps do not count. The exported fields are valid after the last step,
// until the stream changes.
type LastMessages struct {
	// Seqs has the sequences, sorted. Removed of these messages were removed between the steps.
	Seqs    []uint64
	Removed int
	// End is the first sequence that was stored after the search began.
	End uint64

	stream *Stream
	walk   SubjectWalk
	// runs has the sequences that are not in Seqs yet, in sorted parts. They are a heap, ordered by
	// their first elements. found is the number of all sequences.
	runs  [][]uint64
	found int
	// unsorted has the sequences for the next run.
	unsorted []uint64
	// gone has the removed messages that may be in runs or unsorted.
	gone map[uint64]bool
}

// LastMessages starts a search. The caller must call Step until it returns true, and then Close.
func (st *Stream) LastMessages(f Filter) *LastMessages {
	l := &LastMessages{End: st.last + 1, stream: st, walk: NewSubjectWalk(f)}
	st.lastSearches = append(st.lastSearches, l)
	return l
}

// FindsLastMessages reports whether a LastMessages is open. Append then needs the last message of its subject.
func (st *Stream) FindsLastMessages() bool { return len(st.lastSearches) > 0 }

// Close ends the updates of Removed.
func (l *LastMessages) Close() {
	l.stream.lastSearches = slices.DeleteFunc(l.stream.lastSearches, func(other *LastMessages) bool { return other == l })
}

// Step does a part of the search. steps limits the work, as in [Stream.Next]. It reports whether the
// search is complete.
func (l *LastMessages) Step(steps int) (done bool) {
	st := l.stream
	done = l.walk.advance(&st.subjects, &steps, func(info *subjectInfo) bool {
		if !st.searchLast(info, &steps) {
			return false
		}
		l.collect(info.last)
		return true
	})
	l.endRun()
	if !done {
		return false
	}
	if l.Seqs == nil {
		l.Seqs = make([]uint64, 0, l.found)
	}
	for ; len(l.runs) > 0 && steps > 0; steps-- {
		st.store.cfg.Meter.Add(1)
		if seq := l.pop(); !l.gone[seq] && (len(l.Seqs) == 0 || l.Seqs[len(l.Seqs)-1] != seq) {
			l.Seqs = append(l.Seqs, seq)
		}
	}
	return len(l.runs) == 0
}

func (l *LastMessages) collect(seq uint64) {
	if seq < l.End {
		l.unsorted = append(l.unsorted, seq)
		l.found++
	}
}

// endRun moves the sequences in unsorted to runs.
func (l *LastMessages) endRun() {
	if len(l.unsorted) == 0 {
		return
	}
	slices.Sort(l.unsorted)
	l.runs, l.unsorted = append(l.runs, l.unsorted), nil
	for i := len(l.runs) - 1; i > 0 && l.runs[i][0] < l.runs[(i-1)/2][0]; i = (i - 1) / 2 {
		l.runs[i], l.runs[(i-1)/2] = l.runs[(i-1)/2], l.runs[i]
	}
}

// pop removes the lowest sequence from runs.
func (l *LastMessages) pop() uint64 {
	runs := l.runs
	seq := runs[0][0]
	if runs[0] = runs[0][1:]; len(runs[0]) == 0 {
		runs[0], runs = runs[len(runs)-1], runs[:len(runs)-1]
	}
	for i, child := 0, 1; child < len(runs); i, child = child, 2*child+1 {
		if child+1 < len(runs) && runs[child+1][0] < runs[child][0] {
			child++
		}
		if runs[i][0] <= runs[child][0] {
			break
		}
		runs[i], runs[child] = runs[child], runs[i]
	}
	l.runs = runs
	return seq
}

// beforeAppend must be called before a subject gets another message. The walk would not find the
// previous one any more.
func (l *LastMessages) beforeAppend(name []byte) {
	if selected, passed := l.walk.locate(name); selected && !passed {
		if last := l.stream.LastSeqOf(name); last > 0 {
			l.collect(last)
		}
	}
}

// streamCleared must be called if all messages are removed at once.
func (l *LastMessages) streamCleared() {
	*l = LastMessages{End: l.End, stream: l.stream, walk: l.walk}
}

// messageRemoved must be called for each message that is removed.
func (l *LastMessages) messageRemoved(seq uint64) {
	if _, found := slices.BinarySearch(l.Seqs, seq); found {
		l.Removed++
	} else if seq < l.End {
		if l.gone == nil {
			l.gone = make(map[uint64]bool)
		}
		l.gone[seq] = true
	}
}
