package store

import (
	"encoding/binary"
	"errors"
	"io/fs"

	"vigil/broker/internal/store/vfs"
)

// The journal cannot show that its end is missing: that looks like an unfinished write. So each commit records in
// another file how far it has come, after its sync. Only checkpoints and Close sync this file. After a power loss, or
// after an older program has used the store, the mark can therefore be too low. It is never too high.
const committedFile = "committed"

// commitMark is the content of committedFile.
type commitMark struct {
	end     uint64 // journal position after the last committed frame
	lastID  uint32 // highest ID that a stream has had
	streams uint32 // number of streams, which shows that a whole directory is missing
	// seqs is the sum of the streams' last sequences, modulo 2^64. It shows that a state is too old for the journal.
	seqs uint64
}

const markSize = fileHead + 8 + 4 + 4 + 8 + 4

// append appends what encodeFile would return for the mark, without allocating.
func (m commitMark) append(b []byte) []byte {
	start := len(b)
	b = binary.LittleEndian.AppendUint64(append(b, version1...), m.end)
	b = binary.LittleEndian.AppendUint32(b, m.lastID)
	b = binary.LittleEndian.AppendUint32(b, m.streams)
	b = binary.LittleEndian.AppendUint64(b, m.seqs)
	return binary.LittleEndian.AppendUint32(b, checksum(0).sum(b[start:]))
}

func parseMark(b []byte) (m commitMark, ok bool) {
	_, body, err := decodeFile(b)
	if err != nil || len(b) != markSize {
		return m, false
	}
	le := binary.LittleEndian
	return commitMark{le.Uint64(body), le.Uint32(body[8:]), le.Uint32(body[12:]), le.Uint64(body[16:])}, true
}

// readMark returns false if the mark is damaged, or missing as in the store of an older program.
func (s *Store) readMark() (m commitMark, ok bool, err error) {
	b, err := vfs.ReadFile(s.cfg.FS, committedFile)
	if errors.Is(err, fs.ErrNotExist) {
		return m, false, nil
	}
	if err != nil {
		return m, false, err
	}
	if m, ok = parseMark(b); !ok {
		s.report(Damage{File: committedFile, Text: "damaged: the file is written again, but a loss at the end of the journal may be undetected"})
	}
	return m, ok, nil
}

// markAt returns the mark for the current streams and a position in the journal.
func (s *Store) markAt(end uint64) commitMark {
	return commitMark{end, s.lastID, uint32(len(s.byID)), s.seqs + s.unreadableSeqs}
}

// createMark writes the mark for the journal that Open has read. It replaces committedFile atomically, so that a power
// loss never leaves a part of it.
func (s *Store) createMark() error {
	end := s.position
	if end == s.fileStart+fileHead { // a file without frames may not exist
		end = s.fileStart
	}
	if err := vfs.Replace(s.cfg.FS, committedFile, [][]byte{s.markAt(end).append(nil)}); err != nil {
		s.mark.disabled = true // a store on a full disk must open, so that messages can be purged
		return nil
	}
	return s.cfg.FS.SyncDir(".")
}

// syncMark makes the mark durable before a checkpoint removes the journal files to which an older mark refers.
func (s *Store) syncMark() error {
	if s.mark.disabled {
		return nil
	}
	return vfs.SyncFile(s.cfg.FS, committedFile)
}

// markWriter overwrites committedFile. Only the goroutine that calls Commit uses it.
type markWriter struct {
	file   vfs.File // nil before the first write
	buffer [markSize]byte
	// disabled is set if Open could not write the file. The store then works like that of an older program.
	disabled bool
}

func (w *markWriter) write(fs vfs.FS, m commitMark) error {
	if w.disabled {
		return nil
	}
	if w.file == nil {
		f, err := fs.Open(committedFile, true)
		if err != nil {
			return err
		}
		w.file = f
	}
	_, err := w.file.WriteAt(m.append(w.buffer[:0]), 0) // within one sector, so a power loss cannot tear it
	return err
}

func (w *markWriter) close() error {
	f := w.file
	w.file = nil
	if f == nil {
		return nil
	}
	return errors.Join(f.Sync(), f.Close())
}
