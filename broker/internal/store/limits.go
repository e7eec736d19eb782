package store

import (
	"iter"
	"maps"
	"math"
	"slices"
)

// enforceLimits removes the first messages until the stream is within Limits.Messages and
// Limits.Bytes.
func (st *Stream) enforceLimits() {
	if st.exceeds(&st.limits) {
		st.dropWhile(func(uint64, int64) bool { return st.exceeds(&st.limits) })
		st.store.queueCleanup(st)
	}
}

// exceeds reports whether the stream has more messages or bytes than the limits allow.
func (st *Stream) exceeds(l *Limits) bool {
	return l.Messages > 0 && st.messages > l.Messages || l.Bytes > 0 && st.bytes > l.Bytes
}

// lowersPerSubject reports whether subjects may have more messages than new limits allow.
func (st *Stream) lowersPerSubject(l *Limits) bool {
	return l.PerSubject > 0 && (st.limits.PerSubject == 0 || st.limits.PerSubject > l.PerSubject)
}

// Expire removes the messages that have reached Limits.Age. It returns the time at which the next
// message will reach this age, or 0 for never. If the budget is spent before it is done, it returns
// now. now and the result are on the wall clock, which can
// be wrong and corrected later. monotonic is the time on a clock that is never set. All times are
// in nanoseconds.
func (st *Stream) Expire(now, monotonic int64, budget Budget) (next int64) {
	age := int64(st.limits.Age)
	if age <= 0 {
		return 0
	}
	for begun := false; st.messages > 0 && st.first <= st.last; begun = true { // the count may still include damaged messages
		stored, end := st.storedBefore(st.first, st.firstTime, now, monotonic)
		if now-age < stored {
			if age > math.MaxInt64-stored {
				return 0
			}
			return stored + age
		}
		if begun && budget.Spent() {
			return now
		}
		st.dropSome(budget, func(seq uint64, time int64) bool { return seq < end || time <= now-age && isPossible(time, now) })
	}
	return 0
}

// Configure sets the limits and removes messages that exceed them. It also stores config for the
// caller. The store does not interpret config.
func (st *Stream) Configure(limits Limits, config []byte) {
	lowered := st.lowersPerSubject(&limits)
	if lowered && st.trimmer != nil {
		st.olderSeqs, st.trimmer = st.trimmer.finish(), nil
	}
	olderSeqs := st.olderSeqs // setConfig drops it if the new limit is 1
	st.setConfig(limits, slices.Clone(config))
	e := st.store.beginRecord(recordStream, st.id)
	st.encodeConfig(e)
	e.uvarint(1) // a change, so that Open does not take it for the creation of a stream whose states are missing
	st.store.endRecord(true)
	if lowered {
		if st.olderSeqs != nil {
			olderSeqs = st.olderSeqs
		}
		surplus := st.surplus(olderSeqs)
		slices.Sort(surplus)
		for _, seq := range surplus {
			st.Delete(seq)
		}
	}
	st.enforceLimits()
}

// setConfig sets the limits and the configuration. It removes no messages.
func (st *Stream) setConfig(limits Limits, config []byte) {
	oldLimit := st.limits.PerSubject
	st.limits, st.config, st.changed = limits, config, true
	switch {
	case limits.PerSubject <= 1:
		st.olderSeqs = nil
	case st.olderSeqs == nil:
		st.olderSeqs = new(seqsBySubject)
		// During a replay, a subject can exceed the limit of 1. Removals at the stream's start are recorded only at the end
		// of a frame.
		hasOnePerSubject := oldLimit == 1 && st.messages == uint64(st.subjects.count)
		if !hasOnePerSubject || !st.KnowsAllLast() {
			st.rebuildCounts()
		}
	}
}

// surplus returns the sequences of the messages to remove after Limits.PerSubject was lowered.
// These are the oldest messages of each subject that has too many. If olderSeqs is nil, the
// limit must be 1.
func (st *Stream) surplus(olderSeqs *seqsBySubject) (list []uint64) {
	if st.messages == uint64(st.subjects.count) { // each subject has one message
		return nil
	}
	if olderSeqs == nil {
		for loc := range st.messagesFrom(st.first) {
			if m := loc.message(); st.lastOf(infoOf(&st.subjects, m.Subject)) != m.Seq {
				list = append(list, m.Seq)
			}
		}
		return list
	}
	for info := range st.untrimmedSubjects() {
		if excess := int64(info.count - st.limits.PerSubject); excess > 0 {
			older := olderSeqs.Get(info.name)
			list = append(list, older[:min(int(excess), len(older))]...) // the count may include damaged messages
		}
	}
	return list
}

// untrimmedSubjects returns at least the subjects that have more messages than Limits.PerSubject.
func (st *Stream) untrimmedSubjects() iter.Seq[*subjectInfo] {
	t := st.trimmed
	if t.perSubject != st.limits.PerSubject || st.last+1-t.end > uint64(st.subjects.count) {
		return st.subjects.all()
	}
	infos := make(map[*subjectInfo]bool)
	for loc := range st.messagesFrom(t.end) {
		if info := infoOf(&st.subjects, loc.message().Subject); info != nil {
			infos[info] = true
		}
	}
	return maps.Keys(infos)
}

// rebuildCounts reads all messages to build the counts and the index of subjects again.
func (st *Stream) rebuildCounts() {
	if st.olderSeqs != nil {
		st.olderSeqs = new(seqsBySubject)
	}
	st.subjects.clear()
	st.counted, st.extents, st.trimmer = nil, nil, nil
	st.messages, st.bytes = 1, 0 // not 0, because messagesFrom returns nothing for an empty stream
	messages, first := uint64(0), st.last+1
	for loc := range st.messagesFrom(0) {
		m := loc.message()
		if messages == 0 {
			first, st.firstTime = m.Seq, m.Time
		}
		messages++
		st.bytes += st.Size(&m)
		st.indexSubject(&m, sizeOf(&m))
	}
	st.messages, st.first, st.changed = messages, first, true
}
