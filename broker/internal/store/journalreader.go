package store

import (
	"encoding/binary"
	"errors"

	"vigil/broker/internal/store/vfs"
)

// journalReader reads the frames of a journal file. It keeps only a part of the file in memory.
type journalReader struct {
	file vfs.File
	key  checksum
	// start and end are the journal positions at which the file starts and ends.
	start, end uint64
	// window has the content of the file from the position windowStart on.
	window      []byte
	windowStart uint64
	// minWindow is the number of bytes to read at a time, unless a frame is longer.
	minWindow int
	// err is the first read error. After it, the file seems to have no further frames.
	err error
}

// openJournal opens the journal file that starts at a position. The caller must close r.file.
func (s *Store) openJournal(start uint64) (r *journalReader, err error) {
	f, err := vfs.OpenExisting(s.cfg.FS, journalFile(start))
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &journalReader{file: f, key: s.key, start: start, end: start + uint64(size), minWindow: 8 * s.cfg.ChunkSize}, nil
}

// from returns at least n bytes from a position on, or fewer at the end of the file. They are valid until the next call.
func (r *journalReader) from(position uint64, n int) []byte {
	if position >= r.end || r.err != nil {
		return nil
	}
	if end := min(position+uint64(n), r.end); position < r.windowStart || end > r.windowStart+uint64(len(r.window)) {
		size := int(min(uint64(max(n, r.minWindow)), r.end-position))
		if size > cap(r.window) {
			r.window = make([]byte, size)
		}
		r.window, r.windowStart = r.window[:size], position
		if n, err := r.file.ReadAt(r.window, int64(position-r.start)); n < size {
			r.err = err
			return nil
		}
	}
	return r.window[position-r.windowStart:]
}

// frame returns the frame at a position, as checksum.frameAt does.
func (r *journalReader) frame(position uint64) (records []byte, size int) {
	b := r.from(position, frameHead)
	if records, size = r.key.frameAt(b, position); size > len(b) {
		return r.key.frameAt(r.from(position, size), position)
	}
	return records, size
}

// nextFrame returns the position of the first frame from a position on, or 0 if no frame follows.
// The frame may be damaged.
func (r *journalReader) nextFrame(position uint64) uint64 {
	for {
		b := r.from(position, frameHead)
		if len(b) < frameHead {
			return 0
		}
		for ; len(b) >= frameHead; b, position = b[frameAlign:], position+frameAlign {
			if binary.LittleEndian.Uint64(b) != position { // faster than frameAt: the unused rest of a file can be long
				continue
			}
			if _, size := r.key.frameAt(b, position); size > 0 {
				return position
			}
		}
	}
}
