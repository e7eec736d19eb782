package store

//vigil:pure

// uncommitted has the batches with a stream's last changes. It shows which reads need not wait for a commit. It ignores
// the changes of consumers' states, and DeleteAcked: clients may learn of acks before their commit.
type uncommitted struct {
	// added is the last batch with new messages, and addedBefore the previous one. At most two batches are uncommitted.
	added, addedBefore addition
	trimmed            uint64 // the last batch in which a limit has removed messages for a new one
	other              uint64 // the last batch with any other change
}

// addition is a batch with new messages, and the sequence of the first one.
type addition struct{ batch, first uint64 }

func (s *Store) nextBatch() uint64 { return s.takenBatches + 1 }

// noteRecord is called for the last staged record. Each kind that it does not name makes the stream's reads wait.
func (s *Store) noteRecord() {
	switch kind, id, _ := parseRecordHead(s.staged.frame.b[s.staged.lastRecord:]); kind {
	case recordMessage, recordReference: // noteAppend follows
	case recordFirstSeq: // queueCleanup has noted the removal
	case recordConsumerChange:
	default:
		if st := s.byID[id]; st != nil {
			st.uncommitted.other = s.nextBatch()
		}
	}
}

// noteAppend is called at the end of Append. otherBefore is the value of other at its start.
func (u *uncommitted) noteAppend(batch, seq, otherBefore uint64) {
	if u.added.batch != batch {
		u.addedBefore, u.added = u.added, addition{batch, seq}
	}
	if u.other != otherBefore {
		u.trimmed, u.other = u.other, otherBefore
	}
}

// DeleteAcked is like Delete, for a message that no consumer needs any more. Reads need not wait for its commit.
func (st *Stream) DeleteAcked(seq uint64) {
	before := st.uncommitted.other
	st.Delete(seq)
	st.uncommitted.other = before
}

// LastCommit returns the point at which all present changes of the stream are committed, except acks.
func (st *Stream) LastCommit() CommitPoint {
	return st.commitPoint(max(st.uncommitted.added.batch, st.uncommitted.other))
}

// UnchangedUpTo returns a sequence up to which the stream has exactly the messages that are on disk, apart from acked ones.
// It returns 0 while a removal is uncommitted.
func (st *Stream) UnchangedUpTo() uint64 {
	if !st.commitPoint(st.uncommitted.trimmed).Reached() {
		return 0
	}
	return st.CommittedUpTo()
}

// CommittedUpTo is like UnchangedUpTo, but ignores the removals that only make space for a new message. These remove the
// oldest messages, so no other message becomes the last one of a subject.
func (st *Stream) CommittedUpTo() uint64 {
	u := &st.uncommitted
	switch {
	case !st.commitPoint(u.other).Reached():
		return 0
	case !st.commitPoint(u.addedBefore.batch).Reached():
		return u.addedBefore.first - 1
	case !st.commitPoint(u.added.batch).Reached():
		return u.added.first - 1
	}
	return st.last
}
