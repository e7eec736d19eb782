package store

import "maps"

// journalIndex records which streams have records in the parts of the journal that a scrub has read. Later scrubs skip
// the parts without their streams. A record never changes its place or its stream, so the index stays true.
// Only the goroutine of an erasure's checkpoint uses it.
type journalIndex struct {
	parts map[uint64]journalPart // by their start
	open  journalPart            // the part that add is completing
}

// journalPart is a run of undamaged frames in one file.
type journalPart struct {
	start, end uint64
	streams    streamFilter
}

// streamFilter is a set of stream IDs with a fixed size. IDs can share a bit, which only costs a read.
type streamFilter [64]uint64

func (f *streamFilter) add(id uint32)          { f[id/64%64] |= 1 << (id % 64) }
func (f *streamFilter) mayHave(id uint32) bool { return f[id/64%64]&(1<<(id%64)) != 0 }

// add records the streams of the frame from start to end. A part ends with the frame that reaches a multiple of
// partSize, so all scrubs find the same parts.
func (x *journalIndex) add(records []byte, start, end, partSize uint64) {
	if x.open.end != start {
		x.open = journalPart{start: start}
	}
	x.open.end = end
	for len(records) >= recordHead {
		_, id, size := parseRecordHead(records)
		x.open.streams.add(id)
		records = records[min(size, len(records)):]
	}
	if start/partSize == end/partSize {
		return
	}
	if x.parts == nil {
		x.parts = make(map[uint64]journalPart)
	}
	x.parts[x.open.start], x.open = x.open, journalPart{}
}

// canSkip reports whether a part starts at a position, and has no record of these streams. end is the end of that part.
func (x *journalIndex) canSkip(position uint64, streams map[uint32]*savedStream) (end uint64, ok bool) {
	part, isKnown := x.parts[position]
	if !isKnown {
		return 0, false
	}
	for id := range streams {
		if part.streams.mayHave(id) {
			return 0, false
		}
	}
	return part.end, true
}

// forgetBefore removes the parts that start before a position.
func (x *journalIndex) forgetBefore(position uint64) {
	maps.DeleteFunc(x.parts, func(start uint64, _ journalPart) bool { return start < position })
}
