package store

import (
	"fmt"
	"math"
	"slices"

	"vigil/broker/internal/store/vfs"
)

// If the journal has lost changes, the segments may have the only copies of messages. Open keeps these files for the
// operator, and does not use their sequences again.

// protectFiles makes sure that the stream writes over no existing entries. Call it when changes are found to be lost.
func (st *Stream) protectFiles() error {
	st.endChunk()
	st.lostChanges = true
	numbers, err := st.store.segmentFiles(st.id)
	for _, n := range numbers {
		st.nextFile = max(st.nextFile, n+1)
	}
	if err != nil || len(st.segments) == 0 {
		return err
	}
	seg := st.segments[len(st.segments)-1]
	if seg.full || seg.referenced && st.store.replaying { // the journal may refer to more messages in this file
		return nil
	}
	last, err := st.lastSeqInFile(seg.fileNumber)
	if last > seg.last {
		st.markFull(seg) // its index stays in memory until the repair
		st.addDamage(seg, "it has messages that the journal has lost: the file is kept with the suffix "+damagedSuffix)
	}
	return err
}

// lastSeqInFile returns the highest sequence in a segment's file, or 0.
func (st *Stream) lastSeqInFile(number uint32) (uint64, error) {
	b, err := vfs.ReadFile(st.store.cfg.FS, st.file(number))
	if isUnreadable(err) {
		return 0, err
	}
	c := st.store.key.parseChunk(b[min(fileHead, len(b)):], 0, 1, math.MaxUint64)
	if len(c.starts) == 0 {
		return 0, nil
	}
	return c.seq(len(c.starts) - 1), nil
}

// checkFiles handles message files that have more than the journal. After a crash, these messages were never
// committed. But only an intact journal and its mark prove that: Open calls checkFiles without this proof.
func (st *Stream) checkFiles() error {
	numbers, err := st.store.segmentFiles(st.id)
	if err != nil {
		return err
	}
	last := st.last
	for _, n := range numbers {
		if seg := st.segmentInFile(n); seg == nil || !seg.full {
			seq, err := st.lastSeqInFile(n)
			if err != nil {
				return err
			}
			last = max(last, seq)
		}
	}
	if last > st.last {
		st.store.report(Damage{Stream: st.name, File: st.dir(), Text: "the files have messages that the journal lacks: these are not served, and their sequences are skipped. If they were acknowledged, restore the stream from a backup"})
		st.maxLost, st.lostChanges = max(st.maxLost, last-st.last), true
		st.store.wantsCheckpoint = true // the next Open trusts the new mark, and would write over these messages
	}
	if !st.lostChanges {
		return nil
	}
	return st.protectFiles()
}

// checkGap protects the files if messages are missing before seq, the next one in the journal. Either the oldest
// journal file is missing, or the states are: older programs write the same record for a change as for a creation.
func (st *Stream) checkGap(seq uint64) {
	if seq == st.last+1 || st.lostChanges {
		return
	}
	if st.savedPosition > 0 { // without a state, the stream may have been removed later
		st.store.report(Damage{Stream: st.name, File: "journal", Text: fmt.Sprintf("the messages %d to %d are missing. Restore the store from a backup if you need them", st.last+1, seq-1)})
	}
	st.setReadErr(st.protectFiles())
}

// skipChange notes that the current journal file has a change of a stream that the replay does not know.
func (s *Store) skipChange(id uint32) {
	if s.skipped == nil {
		s.skipped = make(map[uint32][]uint64)
	}
	if !slices.Contains(s.skipped[id], s.fileStart) {
		s.skipped[id] = append(s.skipped[id], s.fileStart)
	}
}

// keepSkippedChanges keeps the journal files with changes of streams that are neither served nor removed. They can
// have the only copies of messages.
func (s *Store) keepSkippedChanges() {
	for id, files := range s.skipped {
		if !slices.Contains(s.removedStreams, id) {
			s.keptJournals = append(s.keptJournals, files...)
		}
	}
	s.skipped = nil
}

// checkStreamCount reports whether the store has all streams that the mark counts, and reports the damage if not.
// unserved is the number of directories without a usable state. If frames follow the mark, the count proves nothing.
func (s *Store) checkStreamCount(mark commitMark, unserved int) bool {
	missing := int(mark.streams) - len(s.byID) - unserved
	if missing <= 0 || s.position > mark.end+fileHead {
		return true
	}
	s.report(Damage{File: "streams", Text: fmt.Sprintf("the directories of %d of %d streams are missing. Restore the store from a backup if you need these streams", missing, mark.streams)})
	return false
}

// checkSeqs reports whether the streams have all sequences that the mark counts. If not, a state is older than the
// journal: it was replaced, or the oldest journal file is missing. The sum does not show which stream has the loss. So
// each stream that can have it keeps its files, and skips the missing number of sequences.
func (s *Store) checkSeqs(mark commitMark) bool {
	var counted uint32
	for id := range s.byID {
		if id <= mark.lastID {
			counted++
		}
	}
	// The sum proves nothing if one of its streams is gone, or if a later skip may have made it wrap around.
	missing := mark.seqs - s.seqs
	if int64(missing) <= 0 || counted < mark.streams || s.lastSkip >= mark.end {
		return true
	}
	if len(s.unreadableStreams) > 0 { // a later Open checks these sequences
		s.unreadableSeqs = missing
		return true
	}
	s.report(Damage{File: "journal", Text: fmt.Sprintf("up to %d messages are missing: the oldest journal file was removed, or a stream's state was replaced by an older one. Streams that may have had them keep their files, and skip as many sequences. Restore the store from a backup if you need the messages", missing)})
	for _, st := range s.byID {
		if 0 < st.savedPosition && st.savedPosition < s.oldestJournal() && st.last == st.savedLast {
			st.maxLost, st.lostChanges = missing, true
		}
	}
	s.wantsCheckpoint = true // see checkFiles
	return false
}

// lacksSavedFile reports whether a file with messages of the saved state is not among numbers. The state may then be
// from before a compaction, which has moved these messages to a file that the state does not know.
func (st *Stream) lacksSavedFile(numbers []uint32) bool {
	slices.Sort(numbers)
	return slices.ContainsFunc(st.segments, func(seg *segment) bool {
		_, exists := slices.BinarySearch(numbers, seg.fileNumber)
		return !exists && seg.live > 0 && seg.first <= st.savedLast
	})
}

// segmentInFile returns the segment with a file number, or nil.
func (st *Stream) segmentInFile(number uint32) *segment {
	for _, seg := range st.segments {
		if seg.fileNumber == number {
			return seg
		}
	}
	return nil
}
