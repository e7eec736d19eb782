package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"vigil/broker/internal/store/vfs"
)

// A power loss can tear a frame that is being overwritten. So the new frames are first made durable in redoFile, from which
// Open writes them again.
//
// An older program would take a torn frame for damage, and lose its messages. So redoFile has the name of a state, and a
// version that no state has: every older program refuses the store while this file exists. No stream has the ID 0.
const (
	redoDir     = "streams/0"
	redoFile    = redoDir + "/state"
	redoVersion = "vigil-redo 0001\n"
	// redoDraft is the file's name until it is synced. An older program would warn about redoDir without redoFile.
	redoDraft = "journal/redo"
)

// writeRedo creates redoFile with frames for one journal file. The journal is unchanged after an error.
func (s *Store) writeRedo(frames []byte) error {
	fs := s.cfg.FS
	err := vfs.ReplaceSeq(fs, redoDraft, encodeFile(redoVersion, slices.Values(Parts{frames})))
	if err == nil {
		err = fs.Mkdir(redoDir)
	}
	if err == nil {
		err = fs.Rename(redoDraft, redoFile)
	}
	if err != nil {
		_ = s.removeRedo() // the next Open tries again
	}
	return err
}

// applyRedo makes redoFile durable, writes its frames to the journal, and removes it. It needs no free space.
func (s *Store) applyRedo(frames []byte) error {
	for _, dir := range []string{"streams", redoDir} {
		if err := s.cfg.FS.SyncDir(dir); err != nil {
			return err
		}
	}
	if err := s.overwriteFrames(frames); err != nil {
		return err
	}
	return s.removeRedo()
}

// overwriteFrames writes frames to their positions in one journal file, and syncs it. It stops at a damaged frame.
func (s *Store) overwriteFrames(frames []byte) error {
	starts, err := s.journalStarts()
	if err != nil || len(frames) < frameHead {
		return err
	}
	positionOf := binary.LittleEndian.Uint64
	next, _ := slices.BinarySearch(starts, positionOf(frames))
	if next == 0 { // the file is missing, and the replay reports that
		return nil
	}
	start := starts[next-1]
	f, err := s.cfg.FS.Open(journalFile(start), false)
	if err != nil {
		return err
	}
	for err == nil && len(frames) >= frameHead {
		records, size := s.key.frameAt(frames, positionOf(frames))
		if records == nil {
			break
		}
		_, err = f.WriteAt(frames[:size], int64(positionOf(frames)-start))
		frames = frames[size:]
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// removeRedo removes redoFile and its drafts. If none exists, it does not write to the disk.
func (s *Store) removeRedo() error {
	fs := s.cfg.FS
	for _, name := range []string{redoDraft + ".new", redoDraft, redoFile} {
		if err := removeIfListed(fs, name); err != nil {
			return err
		}
	}
	if exists, err := isListed(fs, redoDir); !exists {
		return err
	}
	if err := fs.Remove(redoDir); err != nil {
		return err
	}
	return fs.SyncDir("streams")
}

// resumeRedo completes an interrupted overwrite. It must run before Open reads the states and the journal.
func (s *Store) resumeRedo() error {
	b, err := vfs.ReadFile(s.cfg.FS, redoFile)
	if errors.Is(err, os.ErrNotExist) {
		return s.removeRedo()
	}
	if err != nil {
		return err
	}
	if _, _, err := decodeFile(b); errors.Is(err, ErrVersion) && !bytes.HasPrefix(b, []byte(redoVersion)) {
		return fmt.Errorf("%s: %w", redoFile, err)
	}
	return s.applyRedo(b[min(fileHead, len(b)):]) // even from a damaged file, because each frame has its own checksums
}
