package store

// CommitPoint is a place in the series of a store's commits. It stays valid after the store has failed or was closed.
// The zero value is reached.
type CommitPoint struct {
	store   *Store
	batches uint64
}

// Reached reports whether all commits up to this point have succeeded.
func (p CommitPoint) Reached() bool {
	return p.store == nil || p.store.committedBatches.Load() >= p.batches
}

// IsTaken reports whether Take has returned all batches up to this point.
func (p CommitPoint) IsTaken() bool { return p.store == nil || p.store.takenBatches >= p.batches }

// Max returns the later of two points of one store.
func (p CommitPoint) Max(other CommitPoint) CommitPoint {
	if other.batches > p.batches {
		return other
	}
	return p
}

// NextCommit returns the point after the commit of a change that is made now.
func (st *Stream) NextCommit() CommitPoint { return st.commitPoint(st.store.nextBatch()) }

func (st *Stream) commitPoint(batches uint64) CommitPoint {
	if st.store.cfg.Volatile {
		return CommitPoint{}
	}
	return CommitPoint{st.store, batches}
}

// CommitOfRemovals returns a point at which all earlier removals of messages are committed.
func (st *Stream) CommitOfRemovals() CommitPoint {
	s := st.store
	if s.staged.isUrgent || st.cleanupQueued { // each removal causes one of the two
		return st.NextCommit()
	}
	return CommitPoint{s, s.takenBatches}
}
