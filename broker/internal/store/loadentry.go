package store

import "slices"

// A read of one message needs only a small part of its chunk, and one checksum instead of hundreds. At the first such
// read, the store divides the chunk into sections with equal numbers of entries. Later reads need only one section.
// In any doubt, the store loads the whole chunk: only load handles damage and errors.

const (
	sectionsPerChunk = 16
	// maxDividedChunks limits the memory for sections to 3 MiB. It is enough for 448 MiB of messages.
	maxDividedChunks = 14 << 10
	// missesToLoad is the number of recent misses at which a chunk is worth its place in the cache.
	missesToLoad = 5
	// entryReadWork is the work to read one entry from its file.
	entryReadWork = readWork / 5
)

// entryReader has the state for reads of single entries.
type entryReader struct {
	sections map[chunkPlace]*sections
	// misses has the chunks that the last reads did not find in the cache. nextMiss is the position of the oldest.
	misses   [cachedChunks]chunkPlace
	nextMiss int
	// unverified is the buffer for all reads.
	unverified chunk
}

// chunkPlace identifies a chunk. Unlike a chunkID, it keeps no segment in memory, and stays valid if an index is rebuilt.
type chunkPlace struct{ offset, size, file, stream uint32 }

// sections has the first entry of each section, relative to the start of the chunk. The sequences are only hints: they
// may be damaged or too large for their type.
type sections [sectionsPerChunk]struct{ seq, offset uint32 }

// sectionStart returns the index of the first entry of section j, in a chunk with count entries.
func sectionStart(j int, count uint32) uint32 { return uint32(j) * count / sectionsPerChunk }

// loadFor returns the chunk k like load, or a part of it that has only the entry with the sequence seq.
func (st *Stream) loadFor(seg *segment, k int, seq uint64) *chunk {
	s := st.store
	size, count, _ := seg.chunkExtent(k)
	inMemory := st.isOpen(seg, k) || s.cache.get(seg, k) != nil
	hasSmallEntries := count > 1 && int64(size) <= 2*int64(s.cfg.ChunkSize)
	mayKeepFileOpen := st.err == nil && s.err == nil && s.byID[st.id] == st // nothing closes the store of a view
	if inMemory || !hasSmallEntries || !mayKeepFileOpen {
		return st.load(seg, k)
	}
	place := chunkPlace{seg.index[k].offset, size, seg.fileNumber, st.id}
	misses := s.cache.entries.addMiss(place)
	if misses < missesToLoad {
		if part := st.readEntry(place, seg.index[k], count, seq); part != nil {
			return part
		}
	}
	return st.load(seg, k)
}

// addMiss records a miss, and returns the number of the chunk's recent misses.
func (r *entryReader) addMiss(place chunkPlace) (n int) {
	r.misses[r.nextMiss] = place
	r.nextMiss = (r.nextMiss + 1) % len(r.misses)
	for _, other := range &r.misses {
		if other.offset == place.offset && other == place { // the first test is faster, and mostly decides
			n++
		}
	}
	return n
}

// readEntry returns a chunk with only the verified entry for seq. It returns nil if the entry or its number is in doubt.
func (st *Stream) readEntry(place chunkPlace, head indexEntry, count uint32, seq uint64) *chunk {
	st.meter.Add(entryReadWork)
	r := &st.store.cache.entries
	known := r.sections[place]
	part := chunkPart{end: place.size, count: count}
	if known != nil {
		part = known.narrow(part, uint32(seq-head.seq))
	}
	c, size := &r.unverified, int(part.end-part.offset)
	c.data = slices.Grow(c.data[:0], size)[:size]
	err := st.store.cache.files.readAt(st, place.file, c.data, int64(place.offset)+int64(part.offset))
	c.starts = appendStarts(c.starts[:0], c.data)
	if err != nil || len(c.starts) != int(part.count) { // a damaged length can skip entries, which changes the numbers
		return nil
	}
	c.first = c.seq(0)
	i := c.indexFrom(seq)
	if i == len(c.starts) || c.seq(i) != seq || !st.store.key.isEntry(c.entry(i)) {
		return nil
	}
	if known == nil {
		r.divide(place, c)
	}
	number := head.firstNumber + part.skipped + uint32(i)
	return &chunk{data: slices.Clone(c.entry(i)), starts: []uint32{0}, first: seq, firstNumber: number}
}

// chunkPart has the bytes of a chunk from offset to end. These are count entries, after skipped others.
type chunkPart struct{ offset, end, skipped, count uint32 }

// narrow returns the section of a whole chunk that should have a relative sequence. It is never empty.
func (s *sections) narrow(whole chunkPart, seq uint32) chunkPart {
	j, end := len(s)-1, whole.end
	for ; s[j].seq > seq; j-- {
		end = s[j].offset
	}
	skipped := sectionStart(j, whole.count)
	return chunkPart{s[j].offset, end, skipped, sectionStart(j+1, whole.count) - skipped}
}

// divide remembers the sections of a whole chunk. At the limit, it forgets all others.
func (r *entryReader) divide(place chunkPlace, c *chunk) {
	if r.sections == nil || len(r.sections) == maxDividedChunks {
		r.sections = make(map[chunkPlace]*sections)
	}
	s := new(sections)
	for j := range s {
		i := int(sectionStart(j, uint32(len(c.starts))))
		s[j].seq, s[j].offset = uint32(c.seq(i)-c.first), c.starts[i]
	}
	r.sections[place] = s
}
