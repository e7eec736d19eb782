package store

// ReclaimAtOnce selects when unused files are removed. Usually, a checkpoint in the background
// removes many of them together. On a full disk, this checkpoint would never start: streams accept
// no messages, so no more files become unused. If on is set, each Commit removes the unused files
// before it returns.
func (s *Store) ReclaimAtOnce(on bool) {
	s.reclaimAtOnce = on
	if on && s.garbageSize > 0 && !s.hasJournalFile() {
		for _, st := range s.byID { // cleanUp writes a record for one stream, whichever it is, so that there is a commit
			s.queueCleanup(st)
			break
		}
	}
}

// mustReclaim reports whether the next Commit must remove unused files before it returns.
func (s *Store) mustReclaim() bool { return s.reclaimAtOnce && s.garbageSize > 0 && s.hasJournalFile() }

// hasJournalFile reports whether the current journal file will exist after the next commit: the
// file has a frame already, or the commit writes one. A checkpoint can only run if this file
// exists, because it removes the file.
func (s *Store) hasJournalFile() bool {
	return !s.staged.isEmpty() || s.position > s.fileStart+fileHead
}
