package store

//vigil:pure

import (
	"errors"
	"slices"
)

// compaction copies the remaining messages of one or two consecutive segments to a new segment, which
// then replaces them. It works in steps, and the stream uses the old segments until the last step.
type compaction struct {
	stream *Stream
	old    []*segment
	fresh  *segment
	// The next step begins with the chunk k of old[n].
	n, k int
	data []byte // buffer for the entries of one step
	// keepFile is set for a damaged segment: its old file is kept under another name.
	keepFile bool
}

// sparseSegment is a segment that waits for its compaction.
type sparseSegment struct {
	stream  *Stream
	segment *segment
}

const (
	// stepsPerSegment is the number of steps to compact a full segment. With the default sizes, a step takes about
	// a millisecond.
	stepsPerSegment = 128
	// compactedPerWork is the number of bytes that a compaction copies for one unit of work.
	compactedPerWork = 32
)

// compactIfSparse queues the compaction of a full segment if more than half of its bytes belong to
// deleted messages.
func (st *Stream) compactIfSparse(seg *segment) {
	if seg.full && !seg.queued && seg.liveSize < seg.size/2 {
		seg.queued = true
		st.store.sparse = append(st.store.sparse, sparseSegment{st, seg})
	}
}

// hasCompactionWork reports whether advanceCompaction has work to do.
func (s *Store) hasCompactionWork() bool { return s.compaction != nil || len(s.sparse) > 0 }

// advanceCompaction does the next steps of the queued compactions. It does more if many messages were
// appended, so that compactions keep up with the publishers.
func (s *Store) advanceCompaction() {
	budget := s.cfg.Meter.Budget(1 + (s.cfg.SegmentSize/stepsPerSegment+4*s.appendedBytes)/compactedPerWork)
	s.appendedBytes = 0
	if s.reclaimAtOnce {
		budget = Budget{}
	}
	for !budget.Spent() && s.err == nil && s.startCompaction() {
		c := s.compaction
		err := c.step(budget)
		switch {
		case c.stream.err != nil: // the copy may lack messages
			s.cancelCompaction()
		case err != nil: // for example, the disk is full; the next deletion in a segment queues it again
			s.cancelCompaction()
			_ = s.tryRemove(c.stream.file(c.fresh.fileNumber)) // a checkpoint may need the space
			s.reportCompactionError(c.stream, err)
		case c.n == len(c.old):
			s.compaction, s.compactionFailed = nil, false
			c.finish()
			s.queueCleanup(c.stream) // causes a commit, whose checkpoint may remove the old files
			if s.reclaimAtOnce && c.fresh.count > 0 {
				return // there may be no space for another copy before that checkpoint
			}
		}
	}
}

// reportCompactionError reports only the first of several errors in a row, because each deletion can
// cause another attempt. Damage is reported by repair.
func (s *Store) reportCompactionError(st *Stream, err error) {
	if !errors.Is(err, errDamaged) && !s.compactionFailed && s.cfg.CompactionFailed != nil {
		s.compactionFailed = true
		s.cfg.CompactionFailed(st.name, err)
	}
}

// startCompaction starts the next queued compaction, unless one runs. It reports whether a compaction
// runs now.
func (s *Store) startCompaction() bool {
	for s.compaction == nil && len(s.sparse) > 0 {
		st, seg := s.sparse[0].stream, s.sparse[0].segment
		s.sparse = s.sparse[1:]
		if i := slices.Index(st.segments, seg); i >= 0 && s.byID[st.id] == st && st.err == nil { // both still exist
			s.compaction = st.newCompaction(i)
		}
	}
	return s.compaction != nil
}

// newCompaction returns a compaction of the segment i. It includes the previous segment if that has
// few messages left, too.
func (st *Stream) newCompaction(i int) *compaction {
	from, seg := i, st.segments[i]
	if i > 0 && seg.live > 0 {
		if prev := st.segments[i-1]; prev.full && int(prev.liveSize+seg.liveSize) <= st.store.cfg.SegmentSize/2 {
			from--
		}
	}
	return &compaction{stream: st, old: slices.Clone(st.segments[from : i+1]), fresh: st.newSegment()}
}

// step copies the messages of the next chunks, until the budget is spent. After the last one it writes the index.
func (c *compaction) step(budget Budget) (err error) {
	st, offset := c.stream, c.fresh.size
	// Leave a damaged stream to repair. A rebuilt index can have other chunks, so that c.k is wrong.
	meetsDamage := func() bool { return !c.keepFile && len(st.damagedSegments) > 0 }
	c.data = c.data[:0]
	for c.n < len(c.old) && !budget.Spent() {
		seg := c.old[c.n]
		if seg.live > 0 {
			st.loadIndex(seg)
		}
		if meetsDamage() {
			return errDamaged
		}
		if seg.live == 0 || c.k == len(seg.index) {
			c.n, c.k = c.n+1, 0
			continue
		}
		if seg.liveInChunk(c.k) > 0 || c.keepFile { // the counts of a damaged segment may be wrong
			c.copyChunk(seg, st.load(seg, c.k))
			st.meter.Add(1 + st.store.cfg.ChunkSize/compactedPerWork)
		}
		c.k++
	}
	if c.n == len(c.old) && c.fresh.count > 0 {
		c.data = st.store.key.appendIndexAndSum(c.data, c.fresh.index)
	}
	if len(c.data) > 0 && st.err == nil {
		err = st.writeFile(c.fresh, c.data, offset)
	}
	return err
}

// copyChunk adds the remaining entries of a chunk to c.data and c.fresh.
func (c *compaction) copyChunk(seg *segment, from *chunk) {
	st, fresh := c.stream, c.fresh
	for i := range from.starts {
		seq := from.seq(i)
		if seq < st.first || seg.isDeleted(from, i) {
			continue
		}
		if n := len(fresh.index); n == 0 || int(fresh.size-fresh.index[n-1].offset) >= st.store.cfg.ChunkSize {
			fresh.index = append(fresh.index, indexEntry{seq, fresh.size, fresh.count})
		}
		entry := from.entry(i)
		c.data = append(c.data, entry...)
		fresh.add(seq, len(entry))
	}
}

// messageRemoved removes the copy of a message, if there is one.
func (c *compaction) messageRemoved(seg *segment, seq uint64, size messageSize) {
	if seq <= c.fresh.last && slices.Contains(c.old, seg) {
		c.fresh.markDeletedSeq(seq)
		c.fresh.live--
		c.fresh.liveSize -= size.bytes
	}
}

// finish replaces the old segments.
func (c *compaction) finish() {
	st := c.stream
	for _, seg := range c.old {
		st.discard(seg, c.keepFile)
	}
	i := slices.Index(st.segments, c.old[0])
	st.segments = slices.Delete(st.segments, i, i+len(c.old))
	st.changed = true // the checkpoint that removes the old files must save the state first
	if c.fresh.live == 0 {
		c.removeFile()
		return
	}
	st.unsynced[c.fresh.fileNumber] = 0
	st.markFull(c.fresh)
	st.segments = slices.Insert(st.segments, i, c.fresh)
	st.compactIfSparse(c.fresh)
}

// removeFile makes the next checkpoint remove the new file, which may not exist.
func (c *compaction) removeFile() {
	c.stream.store.discard(garbage{file: c.stream.file(c.fresh.fileNumber)}, int(c.fresh.size)-fileHead)
}

// cancelCompaction ends the running compaction.
func (s *Store) cancelCompaction() {
	c := s.compaction
	s.compaction = nil
	c.removeFile()
	for _, seg := range c.old {
		seg.queued = false
	}
}

// discard makes the next checkpoint remove a segment's file. The file cannot be removed earlier,
// because the saved state of the stream still refers to it. If keepFile is set, the file is renamed
// instead.
func (st *Stream) discard(seg *segment, keepFile bool) {
	if c := st.store.compaction; c != nil && slices.Contains(c.old, seg) {
		st.store.cancelCompaction()
		for _, other := range c.old {
			st.compactIfSparse(other)
		}
	}
	delete(st.unsynced, seg.fileNumber)
	st.forgetChunks(seg)
	st.store.cache.lastStream = nil // lastLocation may be in this segment
	st.discardFile(keptFile{garbage{st.file(seg.fileNumber), keepFile}, seg.fileNumber, int(seg.size)})
}

// forgetChunks removes what searches and counts have remembered about the chunks of a segment.
func (st *Stream) forgetChunks(seg *segment) {
	delete(st.store.summaries.bySegment, seg)
	st.forgetCounts(seg)
}
