package store

import (
	"slices"

	"vigil/broker/internal/shrink"
)

// Trimmer returns a function that does a part of the work of [Stream.Configure] for new limits: it removes messages that
// exceed them, until a budget is spent. The function returns true when it is done. Messages that are stored meanwhile are
// left to Configure.
func (st *Stream) Trimmer(l Limits) func(Budget) (done bool) {
	t := &trimmer{stream: st, limits: l, next: st.first, end: st.last + 1}
	if t.lowers = st.lowersPerSubject(&l); t.lowers && st.limits.PerSubject == 0 {
		t.olderSeqs = new(seqsBySubject)
		st.trimmer = t
	}
	return func(budget Budget) bool { return t.trimSubjects(budget) && t.trimStart(budget) }
}

// lookupWork is the work to find a subject in a large index.
const lookupWork = 4

// trimmedPart describes the messages before end: no subject has more than perSubject of them.
type trimmedPart struct{ end, perSubject uint64 }

// trimmer prepares a stream for new limits.
type trimmer struct {
	stream *Stream
	limits Limits
	lowers bool // trimSubjects has work
	// trimSubjects has not examined the sequences from next to before end yet.
	next, end uint64
	// olderSeqs is like Stream.olderSeqs, but has only the sequences below next. It is valid while
	// this is the stream's trimmer.
	olderSeqs *seqsBySubject
}

// trimSubjects removes the oldest messages of subjects that have too many. It reports whether it is
// done.
func (t *trimmer) trimSubjects(budget Budget) bool {
	st := t.stream
	if !t.lowers {
		return true
	}
	older := st.olderSeqs
	if st.trimmer == t {
		older = t.olderSeqs
	}
	if older == nil { // after another change of the limits, or a purge of all messages
		t.lowers = false
		return true
	}
	for begun := false; t.next < t.end; begun = true {
		if st.messages == uint64(st.subjects.count) && st.KnowsAllLast() { // each subject has one message
			t.next = st.last + 1
			break
		}
		if begun && budget.Spent() {
			return false
		}
		m, found, next := st.next(t.next, nil, budget)
		st.meter.Add(m.Work() + lookupWork)
		if info := infoOf(&st.subjects, m.Subject); found && info != nil {
			oldest := uint64(0)
			if info.count > t.limits.PerSubject {
				// An earlier message can remain: it was within the limit until others were stored.
				if oldest = m.Seq; len(older.Get(info.name)) > 0 {
					oldest = older.Get(info.name)[0]
				}
				st.Delete(oldest)
			}
			if st.trimmer == t && oldest != m.Seq {
				t.collect(info, m.Seq)
			}
		}
		t.next = next
	}
	st.trimmed = trimmedPart{t.next, t.limits.PerSubject}
	return true
}

// trimStart removes the first messages of a stream that has too many. It reports whether it is done.
func (t *trimmer) trimStart(budget Budget) bool {
	st := t.stream
	mustDrop := func(seq uint64) bool { return seq < t.end && st.exceeds(&t.limits) }
	if mustDrop(st.first) {
		st.dropSome(budget, func(seq uint64, _ int64) bool { return mustDrop(seq) })
	}
	return !mustDrop(st.first)
}

// collect adds a message to olderSeqs, unless it is the last one of its subject. So a subject's last
// message is never unknown if its sequence is below next.
func (t *trimmer) collect(info *subjectInfo, seq uint64) {
	if older := t.olderSeqs.Get(info.name); seq == info.last || uint64(len(older)) == info.count-1 {
		t.stream.subjects.setLast(info, seq)
	} else {
		t.olderSeqs.Set(info.name, append(older, seq))
	}
}

// beforeAppend must be called before a subject gets another message.
func (t *trimmer) beforeAppend(info *subjectInfo) {
	if info.last < t.next {
		t.olderSeqs.Set(info.name, append(t.olderSeqs.Get(info.name), info.last))
	}
}

// beforeRemove must be called before a message is subtracted from the count of its subject. If a
// message in olderSeqs becomes the last one, beforeRemove returns its sequence.
func (t *trimmer) beforeRemove(info *subjectInfo, seq uint64) (last uint64) {
	older := t.olderSeqs.Get(info.name)
	switch i, found := slices.BinarySearch(older, seq); {
	case found && i == 0:
		older = shrink.DropFirst(older, 1)
	case found:
		older = slices.Delete(older, i, i+1)
	case len(older) > 0 && uint64(len(older)) == info.count-1: // seq is the last one, and the previous message takes its place
		last, older = older[len(older)-1], older[:len(older)-1]
	}
	t.olderSeqs.Set(info.name, older)
	if len(older) == 0 {
		t.olderSeqs.Delete(info.name)
	}
	return last
}

// finish completes olderSeqs and returns it.
func (t *trimmer) finish() *seqsBySubject {
	st := t.stream
	for loc := range st.messagesFrom(t.next) {
		m := loc.message()
		if info := infoOf(&st.subjects, m.Subject); info != nil {
			t.collect(info, m.Seq)
		}
	}
	return t.olderSeqs
}
