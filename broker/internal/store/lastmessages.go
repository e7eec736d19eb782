package store

import "slices"

// LastMessages finds the last message of each subject that a filter selects, in steps. The stream must not change between
// the steps.
type LastMessages struct {
	// Seqs has the sequences, sorted. It is complete after the last step.
	Seqs []uint64

	stream *Stream
	walk   SubjectWalk
	// runs has the sequences that are not in Seqs yet, in sorted parts. They are a heap, ordered by
	// their first elements. found is the number of all sequences.
	runs  [][]uint64
	found int
	// unsorted has the sequences for the next run.
	unsorted []uint64
}

// LastMessages starts a search. The caller must call Step until it returns true.
func (st *Stream) LastMessages(f Filter) *LastMessages {
	return &LastMessages{stream: st, walk: NewSubjectWalk(f)}
}

// Step does a part of the search. It reports whether the search is complete.
func (l *LastMessages) Step(budget Budget) (done bool) {
	meter := l.stream.meter
	done = l.stream.Walk(&l.walk, budget, func(_ string, s Subject) bool {
		meter.Add(1) // for sorting
		l.unsorted, l.found = append(l.unsorted, s.Last), l.found+1
		return true
	})
	l.endRun()
	if !done {
		return false
	}
	if l.Seqs == nil {
		l.Seqs = make([]uint64, 0, l.found)
	}
	for len(l.runs) > 0 {
		l.Seqs = append(l.Seqs, l.pop())
		if meter.Add(2); budget.Spent() {
			break
		}
	}
	return len(l.runs) == 0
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
