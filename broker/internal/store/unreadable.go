package store

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"

	"vigil/internal/base/errno"
)

// A file that exists but cannot be opened or read is not damaged: its messages may be good. So the store must not
// repair it, and must not save anything that was computed without it. The stream becomes unreadable instead:
//
//   - It returns no more messages, and writes no more records and files. Its earlier records stay valid.
//   - Checkpoints do not save its state, and do not remove its files.
//   - If it has changes that are only in the journal, checkpoints remove no more journal files.
//
// Other streams still work. The next Open tries again.

// Err returns the error that has made the stream unreadable, or nil. After an error, the results of the stream's
// methods may be wrong, and its changes are not stored. Only [Store.Remove] still works.
func (st *Stream) Err() error { return st.err }

// StoreFailed reports whether the use of a segment has broken the store, as when the process has too many open files.
// The stream's results may then be wrong. A reader that continues after the next Open must keep its position.
func (st *Stream) StoreFailed() bool { return st.store.err != nil && !st.store.cfg.Volatile }

// StoreErr returns the cause if [Stream.StoreFailed] is true.
func (st *Stream) StoreErr() error { return st.store.err }

// Unreadable returns the streams that have an error, see [Stream.Err]. A stream has no name if Open could not read its
// state. The caller must not change the slice.
func (s *Store) Unreadable() []*Stream { return s.unreadableStreams }

// isStoreWide reports whether an error is caused by the process or the file system, and not by one file. Such an error
// breaks the store, which may work again when it is reopened.
func isStoreWide(err error) bool {
	return errno.IsExhausted(err) || errno.IsReadOnly(err)
}

// mayHaveFailedRead is false if only the disk is full. Open then continues until it has removed the unused files, so that
// the next Open has their space.
func (s *Store) mayHaveFailedRead() bool { return s.err != nil && isStoreWide(s.err) }

// isUnreadable reports whether the error of a read means that a file may be good. A missing or short file is damaged.
func isUnreadable(err error) bool {
	return err != nil && !isOneOf(err, fs.ErrNotExist, io.EOF, io.ErrUnexpectedEOF)
}

// isInaccessible reports whether a change has failed because of the permissions or the type of a file, and not because
// of the disk.
func isInaccessible(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errno.IsWrongFileType(err)
}

// isUnremovable is like isInaccessible, for the removal of a file.
func isUnremovable(err error) bool { return isInaccessible(err) || errno.IsNotEmpty(err) }

func isOneOf(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// setReadErr handles the result of reading a file or the directory of the stream.
func (st *Stream) setReadErr(err error) {
	switch {
	case isStoreWide(err):
		st.store.setErr(err)
	case isUnreadable(err):
		st.setUnreadable(err)
	}
}

// setWriteErr handles the result of changing a file or the directory of the stream.
func (st *Stream) setWriteErr(err error) {
	if err != nil && isInaccessible(err) {
		st.setUnreadable(err)
	} else {
		st.store.setErr(err)
	}
}

// setUnreadable stores the stream's first error. It must not be called between beginRecord and endRecord.
func (st *Stream) setUnreadable(err error) {
	if st.err != nil {
		return
	}
	s := st.store
	if st.cleanupQueued && !s.replaying { // a client may already have the answer to a purge
		s.beginRecord(recordFirstSeq, st.id).uvarint(st.first)
		s.endRecord(true)
	}
	st.err, st.needsJournal = err, st.changed
	s.unreadableStreams = append(s.unreadableStreams, st)
	s.unreadableIDs.Store(st.id, err)
	s.cache.lastStream = nil
}

// keepJournal makes an unreadable stream keep the journal files.
func (st *Stream) keepJournal() { st.changed, st.needsJournal = true, true }

// addUnreadable adds a stream whose state Open cannot read. partial is the stream from the other copy, or nil.
func (s *Store) addUnreadable(id uint32, partial *Stream, err error) {
	st := s.newStream(id)
	if partial != nil {
		st.name, st.config = partial.name, partial.config
	}
	s.addStream(st)
	st.setUnreadable(err)
}

// replayUnreadable handles a record of an unreadable stream. The record stays in the journal for a later Open.
func (st *Stream) replayUnreadable(kind byte, d *decoder) {
	st.keepJournal()
	switch kind {
	case recordStream:
		st.name, _, st.config = decodeConfig(d)
	case recordStreamRemoved:
		st.store.dropStream(st)
	}
}

// changesUnreadable reports whether a record would change an unreadable stream. Such a stream can only be removed.
func (s *Store) changesUnreadable(record []byte) bool {
	kind, id, _ := parseRecordHead(record)
	st := s.byID[id]
	return st != nil && st.err != nil && kind != recordStreamRemoved
}

// Savepoint is a place among the staged changes. It is valid until the next call of [Store.Take].
type Savepoint struct {
	offset      int
	first, last uint64
	readable    bool
}

// Savepoint returns the argument for [Stream.RollBack].
func (st *Stream) Savepoint() Savepoint {
	return Savepoint{len(st.store.staged.frame.b), st.first, st.last, st.err == nil}
}

// RollBack drops an unreadable stream's changes since a savepoint, so that no part of a failed operation is stored.
func (st *Stream) RollBack(p Savepoint) {
	s := st.store
	if st.err == nil || !p.readable || len(s.staged.frame.b) <= p.offset {
		return
	}
	s.staged.dropRecordsOf(st.id, p.offset)
	st.markLast(p.last)
	err := st.err
	st.err = nil // this record replaces the one from setUnreadable, and must not be dropped
	s.beginRecord(recordFirstSeq, st.id).uvarint(p.first)
	s.endRecord(true)
	st.err = err
	st.keepJournal()
}

// skipStream is called by a checkpoint that cannot save or remove a stream. The journal then has the only record of
// the stream's last changes.
func (s *Store) skipStream(id uint32, err error) {
	s.keepsJournal.Store(true)
	s.unreadableIDs.LoadOrStore(id, err)
	s.foundUnreadable.Store(true)
}

// takeFoundUnreadable passes the errors that checkpoints have found to the streams.
func (s *Store) takeFoundUnreadable() {
	if !s.foundUnreadable.Swap(false) {
		return
	}
	for id, err := range s.unreadableIDs.Range {
		if st := s.byID[id.(uint32)]; st != nil {
			st.setUnreadable(err.(error))
		}
	}
}

// isOfUnreadable reports whether a file belongs to an unreadable stream. Any goroutine may call it.
func (s *Store) isOfUnreadable(file string) bool {
	for id := range s.unreadableIDs.Range {
		if strings.HasPrefix(file, streamDir(id.(uint32))+"/") {
			return true
		}
	}
	return false
}

// KeepsJournal reports whether the journal grows until the store is opened again, because an unreadable stream needs it.
func (s *Store) KeepsJournal() bool {
	return s.keepsJournal.Load() || slices.ContainsFunc(s.unreadableStreams, func(st *Stream) bool { return st.needsJournal })
}
