package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"vigil/broker/internal/store/vfs"
)

// The journal is a sequence of frames in one or more files. Each commit writes one frame with its
// changes. A frame is written only after the previous one is on disk. So if there are frames after
// a damaged one, the file is damaged. But if the last frame is damaged, its write was not
// completed, and Commit never confirmed it, unless the mark in committed.go shows otherwise.
//
// A journal position is an offset in the whole journal: the number of bytes before it, in all files
// since the store was created. The name of a journal file is the position at which the file starts.
// The numbers in a frame are little-endian:
//
//	 0  position of this frame
//	 8  length of the records
//	12  checksum of the records
//	16  four zeros
//	20  checksum of the previous 20 bytes
//	24  the records, and zeros up to a multiple of 8
//
// A record is one change. It starts with its kind (1 byte), the ID of its stream (4 bytes) and the
// length of its content (4 bytes).
const (
	frameHead  = 24
	frameAlign = 8
	recordHead = 9
)

// The kinds of records, with their content.
const (
	recordMessage         = 1 // an entry, see message.go
	recordDeleted         = 2 // a sequence
	recordFirstSeq        = 3 // a sequence: all messages before it are removed
	recordStream          = 4 // name, limits, configuration; creates a stream, or changes it if one more byte follows
	recordStreamRemoved   = 5
	recordConsumer        = 6  // name, configuration; creates or changes a consumer
	recordConsumerRemoved = 7  // name
	recordConsumerChange  = 8  // name, change
	recordLastSeq         = 9  // a sequence: the next message gets a higher one
	recordReference       = 10 // a large message, see large.go; since version2
	// A new kind needs a new version of the format: an older program must not ignore it.
)

// beginRecord starts a record in the staged frame. The caller must append the content to the
// result, and then call endRecord.
func (s *Store) beginRecord(kind byte, stream uint32) *encoder {
	if len(s.staged.b) == 0 {
		select {
		case used := <-s.freeFrames:
			s.staged.b = used[:0]
		default:
		}
		s.staged.b = append(s.staged.b, make([]byte, frameHead)...)
	}
	s.recordStart = len(s.staged.b)
	s.staged.b = append(s.staged.b, kind)
	s.staged.b = binary.LittleEndian.AppendUint32(s.staged.b, stream)
	s.staged.b = append(s.staged.b, 0, 0, 0, 0)
	return &s.staged
}

// endRecord completes the record. If urgent is set, the record should be committed now, see Urgent.
func (s *Store) endRecord(urgent bool) {
	if s.cfg.Volatile {
		s.staged.b = s.staged.b[:0]
		return
	}
	if len(s.unreadableStreams) > 0 && s.dropUnreadableRecord() {
		return
	}
	start := s.recordStart
	binary.LittleEndian.PutUint32(s.staged.b[start+5:], uint32(len(s.staged.b)-start-recordHead))
	s.urgent = s.urgent || urgent
}

// Staged reports whether there are changes to commit, urgent or not.
func (s *Store) Staged() bool { return len(s.staged.b) > 0 || s.Urgent() }

// StagedBytes returns the length of the changes to commit, in bytes.
func (s *Store) StagedBytes() int { return len(s.staged.b) + s.unsyncedBytes }

// Batch has the changes for one commit.
type Batch struct {
	store *Store
	frame []byte
	// position is the journal position of the frame. fileStart is the position at which its file
	// starts. firstInFile is set if this is the first frame in that file.
	position, fileStart uint64
	firstInFile         bool
	// files and dirs must be synced before the frame is written.
	files, dirs []string
	version     string // version of the store after this batch
	mark        commitMark
	// checkpoint must run after the commit. It is nil in most batches.
	checkpoint *checkpoint
	// nextFileStart is the position at which Commit must start the next journal file, or 0.
	nextFileStart uint64
	// waitForCheckpoint is set if Commit must return only after the checkpoint. See ReclaimAtOnce.
	waitForCheckpoint bool
	err               error // returned by Commit
}

// If there are manyStaged bytes of changes, they should be committed now, even if none of them is
// urgent.
const manyStaged = 1 << 20

// maxReusedFrame is the capacity of the largest buffer that is kept in freeFrames, in bytes.
const maxReusedFrame = 4 * manyStaged

// Urgent reports whether there are changes that should be committed now, or other work for Take.
func (s *Store) Urgent() bool {
	return s.urgent || s.StagedBytes() >= manyStaged || len(s.cleanupQueue) > 0 || s.hasCompactionWork() || s.preparing != nil || s.err != nil || s.mustReclaim() ||
		s.foundUnreadable.Load()
}

// Take returns the changes since its last call, or nil if there are none. Commit must be called for
// the batches in the same order. Take also does a step of a compaction, if one is queued, and
// prepares a checkpoint in steps.
func (s *Store) Take() *Batch {
	s.takeFoundUnreadable()
	s.takeFoundDamage()
	s.advanceCompaction()
	if s.err == nil {
		s.cleanUp()
	}
	if s.err != nil {
		return &Batch{store: s, err: s.err}
	}
	mustReclaim := s.mustReclaim()
	if len(s.staged.b) == 0 && !mustReclaim && s.preparing == nil {
		return nil
	}
	if mustReclaim {
		s.checkpoints.Wait() // the running checkpoint does not include the latest garbage: another one must start after it
		s.journal.dropSpare(s.cfg.FS)
	}
	b := &Batch{store: s, frame: s.key.frame(s.staged.b, s.position), position: s.position, fileStart: s.fileStart, firstInFile: s.position == s.fileStart+fileHead,
		files: s.unsyncedFiles, dirs: s.unsyncedDirs, version: s.version}
	s.staged.b, s.urgent = nil, false
	s.unsyncedFiles, s.unsyncedDirs, s.unsyncedBytes = nil, nil, 0
	s.position += uint64(len(b.frame))
	b.mark = s.markAt(s.position)
	journalFull := int(s.position-s.fileStart) >= s.cfg.JournalSize
	needsCheckpoint := journalFull || s.wantsCheckpoint || s.garbageSize >= s.cfg.JournalSize || mustReclaim
	if needsCheckpoint && !s.checkpointing.Load() {
		s.preparing = s.newCheckpoint()
		b.nextFileStart = s.fileStart
	}
	// With the default sizes, a step takes about a millisecond. It does more with a large batch, so
	// that the checkpoint starts sooner, but at most about 4 ms of work.
	budget := s.cfg.Meter.Budget(min(blockSize*(1+(s.cfg.ChunkSize+len(b.frame))>>10), 4*Millisecond))
	if mustReclaim {
		budget = Budget{}
	}
	if s.preparing != nil && s.preparing.prepare(budget) {
		b.checkpoint, b.waitForCheckpoint, s.preparing = s.preparing, mustReclaim, nil
	}
	b.err = s.err
	return b
}

// cleanUp repairs the damaged streams in cleanupQueue. It also writes the first sequence of each
// stream in the queue to the journal, in case the stream has removed messages at its start.
func (s *Store) cleanUp() {
	for len(s.cleanupQueue) > 0 {
		list := s.cleanupQueue
		s.cleanupQueue = nil
		for _, st := range list {
			st.cleanupQueued = false
			if s.byID[st.id] != st || st.err != nil {
				continue // the stream was removed, or is unreadable
			}
			st.repair()
			s.beginRecord(recordFirstSeq, st.id).uvarint(st.first)
			s.endRecord(true)
		}
	}
}

// queueCleanup adds a stream to cleanupQueue.
func (s *Store) queueCleanup(st *Stream) {
	if !st.cleanupQueued {
		st.cleanupQueued = true
		s.cleanupQueue = append(s.cleanupQueue, st)
	}
}

// frame completes a frame: it fills in the head, and adds zeros at the end. b starts with frameHead
// bytes for the head. The records follow.
func (key checksum) frame(b []byte, position uint64) []byte {
	if len(b) == 0 {
		return nil
	}
	records := len(b) - frameHead
	for len(b)%frameAlign != 0 {
		b = append(b, 0)
	}
	binary.LittleEndian.PutUint64(b, position)
	binary.LittleEndian.PutUint32(b[8:], uint32(records))
	binary.LittleEndian.PutUint32(b[12:], key.sum(b[frameHead:frameHead+records]))
	binary.LittleEndian.PutUint32(b[20:], key.sum(b[:20]))
	return b
}

// frameAt returns the records of the frame at the start of b, and the length of the frame. If there
// is no frame with that position, size is 0. If the frame is incomplete or damaged, records is nil.
func (key checksum) frameAt(b []byte, position uint64) (records []byte, size int) {
	if len(b) < frameHead || binary.LittleEndian.Uint64(b) != position || binary.LittleEndian.Uint32(b[20:]) != key.sum(b[:20]) {
		return nil, 0
	}
	n := int(binary.LittleEndian.Uint32(b[8:]))
	size = (frameHead + n + frameAlign - 1) / frameAlign * frameAlign
	if size > len(b) || key.sum(b[frameHead:frameHead+n]) != binary.LittleEndian.Uint32(b[12:]) {
		return nil, size
	}
	return b[frameHead : frameHead+n], size
}

// journal writes frames to the current journal file. Only the goroutine that calls Commit uses it.
type journal struct {
	file vfs.File
	// version is the version of the store that is on disk.
	version string
	// size is the length of the file.
	size int64
	// spare is set if the file spareJournal exists. Each checkpoint creates it. open and dropSpare
	// use it, and run only while there is no checkpoint.
	spare atomic.Bool
}

func journalFile(start uint64) string { return fmt.Sprintf("journal/%016x", start) }

// Commit writes the batch to the journal and syncs it. After an error the store is broken, see
// ErrBroken.
func (b *Batch) Commit() error {
	s := b.store
	if err := s.broken.Load(); err != nil {
		return *err
	}
	err := b.err
	if err == nil {
		err = b.syncFiles()
	}
	if err == nil && b.frame != nil {
		err = s.journal.write(&s.cfg, b)
	}
	if err == nil && (b.frame != nil || b.nextFileStart != 0) {
		err = s.mark.write(s.cfg.FS, b.mark)
	}
	if err != nil {
		return s.fail(err)
	}
	if b.frame != nil && cap(b.frame) <= maxReusedFrame {
		select {
		case s.freeFrames <- b.frame:
		default:
		}
	}
	if b.nextFileStart != 0 {
		if err := s.journal.open(s.cfg.FS, journalFile(b.nextFileStart)); err != nil {
			return s.fail(err)
		}
	}
	if b.checkpoint != nil {
		s.checkpoints.Add(1)
		if !b.waitForCheckpoint {
			s.cfg.Background(b.checkpoint.run)
			return nil
		}
		b.checkpoint.run()
		if err := s.broken.Load(); err != nil {
			return *err
		}
	}
	return nil
}

// syncFiles syncs the files to which the records refer. Before the first such record, it raises the
// version of the store.
func (b *Batch) syncFiles() error {
	s := b.store
	if b.version != s.journal.version {
		if err := s.writeKey(b.version); err != nil {
			return err
		}
		s.journal.version = b.version
		if f := s.journal.file; f != nil {
			if _, err := f.WriteAt([]byte(b.version), 0); err != nil {
				return err
			}
		}
	}
	for _, name := range b.files {
		if err := vfs.SyncFile(s.cfg.FS, name); err != nil {
			return err
		}
	}
	for _, dir := range b.dirs {
		if err := s.cfg.FS.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// write writes the frame of a batch to the journal file and syncs the file.
func (j *journal) write(cfg *Config, b *Batch) error {
	fs := cfg.FS
	if j.file == nil {
		if err := j.open(fs, journalFile(b.fileStart)); err != nil {
			return err
		}
	}
	offset := int64(b.position - b.fileStart)
	j.grow(offset+int64(len(b.frame)), int64(min(growth, cfg.JournalSize/4)))
	if _, err := j.file.WriteAt(b.frame, offset); err != nil {
		return err
	}
	if err := j.file.Sync(); err != nil {
		return err
	}
	if b.firstInFile { // the name of the file is new
		return fs.SyncDir("journal")
	}
	return nil
}

// growth is the maximum number of zeros that are added to a journal file when it is too short for a
// frame. The next frames then overwrite zeros. A sync takes twice as long if the write before it
// has changed the length of the file.
const growth = 1 << 20

var zeros [growth]byte

// grow makes the file longer if it is too short for a frame that ends at the offset end. extra is
// the number of zeros to add after the frame.
func (j *journal) grow(end, extra int64) {
	if end <= j.size {
		return
	}
	j.size = end
	if n, err := j.file.WriteAt(zeros[:extra], end); err == nil { // an error is ignored: there may still be space for the frame
		j.size += int64(n)
	}
}

// open closes the current journal file and starts a new one with that name.
func (j *journal) open(fs vfs.FS, name string) error {
	if j.spare.Load() {
		_ = fs.Rename(spareJournal, name) // if this fails, Open below creates a new file
		j.spare.Store(false)
	}
	if err := j.close(); err != nil {
		return err
	}
	f, err := fs.Open(name, true)
	if err != nil {
		return err
	}
	j.file = f
	_, err = f.WriteAt([]byte(j.version), 0)
	if err == nil {
		j.size, err = f.Size()
	}
	return err
}

// dropSpare removes the spare file. On a full disk, the next checkpoint needs the space of this
// file to write the states.
func (j *journal) dropSpare(fs vfs.FS) {
	if j.spare.Load() {
		_ = fs.Remove(spareJournal) // if this fails, the file remains as a spare one
		j.spare.Store(false)
	}
}

// close closes the current file. A checkpoint may rename it later, and Windows does not rename open
// files.
func (j *journal) close() error {
	f := j.file
	j.file = nil
	if f == nil {
		return nil
	}
	return f.Close()
}

// Close commits the remaining changes and runs a checkpoint, unless many streams have changed. Commit
// must not be called at the same time.
func (s *Store) Close() error {
	var err error
	if b := s.Take(); b != nil {
		err = b.Commit()
	}
	s.checkpoints.Wait()
	if err == nil {
		s.checkpointAtClose()
	}
	s.closeLastFile()
	return errors.Join(err, s.journal.close(), s.mark.close())
}
