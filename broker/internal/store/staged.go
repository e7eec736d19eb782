package store

import (
	"encoding/binary"
	"slices"
)

// stagedChanges has the changes since the last call of Take. They are in memory only, and the next batch gets them.
type stagedChanges struct {
	// frame is empty, or has space for the head of a frame, and then the records.
	frame      encoder
	lastRecord int  // offset of the last record in frame
	isUrgent   bool // one of the records should be committed now

	// The records of large messages refer to segments. Commit must sync these files and directories before it writes
	// the frame. fileBytes is the size of these messages.
	files, dirs []string
	fileBytes   int

	// freeFrames has the buffers of committed frames, for reuse. Commit adds to it, perhaps in another goroutine.
	freeFrames chan []byte
}

// If there are manyStaged bytes of changes, they should be committed now, even if none of them is urgent.
const manyStaged = 1 << 20

// maxReusedFrame is the capacity of the largest buffer that is kept in freeFrames, in bytes.
const maxReusedFrame = 4 * manyStaged

func (c *stagedChanges) isEmpty() bool { return len(c.frame.b) == 0 }

// size returns the number of bytes that a commit must make durable.
func (c *stagedChanges) size() int { return len(c.frame.b) + c.fileBytes }

// beginRecord appends the head of a record. Its length is 0 until endRecord.
func (c *stagedChanges) beginRecord(kind byte, stream uint32) *encoder {
	b := c.frame.b
	if len(b) == 0 {
		select {
		case used := <-c.freeFrames:
			b = used[:0]
		default:
		}
		b = append(b, make([]byte, frameHead)...)
	}
	c.lastRecord = len(b)
	b = binary.LittleEndian.AppendUint32(append(b, kind), stream)
	c.frame.b = append(b, 0, 0, 0, 0)
	return &c.frame
}

// endRecord writes the length of the last record into its head.
func (c *stagedChanges) endRecord(urgent bool) {
	record := c.frame.b[c.lastRecord:]
	binary.LittleEndian.PutUint32(record[5:], uint32(len(record)-recordHead))
	c.isUrgent = c.isUrgent || urgent
}

// truncate drops the records from an offset on.
func (c *stagedChanges) truncate(offset int) {
	if offset <= frameHead { // a frame needs a record
		offset = 0
	}
	c.frame.b = c.frame.b[:offset]
}

// dropRecordsOf drops the records of one stream from an offset on.
func (c *stagedChanges) dropRecordsOf(stream uint32, offset int) {
	end := max(offset, frameHead)
	for rest := c.frame.b[end:]; len(rest) > 0; {
		_, id, size := parseRecordHead(rest)
		if id != stream {
			end += copy(c.frame.b[end:], rest[:size])
		}
		rest = rest[size:]
	}
	c.truncate(end)
}

// addFile makes the commit sync a file, to which size bytes were written.
func (c *stagedChanges) addFile(name string, size int) {
	if !slices.Contains(c.files, name) {
		c.files = append(c.files, name)
	}
	c.fileBytes += size
}

// addDir makes the commit sync a directory.
func (c *stagedChanges) addDir(name string) {
	if !slices.Contains(c.dirs, name) {
		c.dirs = append(c.dirs, name)
	}
}

// take removes all changes and returns them.
func (c *stagedChanges) take() (frame []byte, files, dirs []string) {
	frame, files, dirs = c.frame.b, c.files, c.dirs
	c.frame.b, c.isUrgent = nil, false
	c.files, c.dirs, c.fileBytes = nil, nil, 0
	return frame, files, dirs
}

// recycle keeps the buffer of a committed frame for reuse. Any goroutine may call it.
func (c *stagedChanges) recycle(frame []byte) {
	if frame == nil || cap(frame) > maxReusedFrame {
		return
	}
	select {
	case c.freeFrames <- frame:
	default:
	}
}

// beginRecord starts a staged record. The caller must append the content to the result, and then call endRecord.
func (s *Store) beginRecord(kind byte, stream uint32) *encoder {
	return s.staged.beginRecord(kind, stream)
}

// endRecord completes the record, or drops it if it must not be stored. If urgent is set, Urgent returns true until the
// next Take.
func (s *Store) endRecord(urgent bool) {
	c := &s.staged
	switch {
	case s.cfg.Volatile: // there is no journal
		c.truncate(0)
	case len(s.unreadableStreams) > 0 && s.changesUnreadable(c.frame.b[c.lastRecord:]): // the first test saves a look-up
		c.truncate(c.lastRecord)
	default:
		c.endRecord(urgent)
		s.noteRecord()
	}
}
