package store

import "slices"

// cacheGrowth keeps chunks in the cache after they have left its ring. Each consumer, and each stream at its limit,
// needs a chunk of its own. So the cache grows while chunks are read again, and shrinks slowly otherwise.
type cacheGrowth struct {
	queue   []cachedChunk // from the index oldest on, in the order in which they left the ring
	oldest  int
	bytes   int // the memory of the chunks in queue
	puts    uint
	wasRead map[chunkPlace]bool // the chunks that were read from their files lately
}

const (
	// The cache grows by at most baseGrowth chunks of the usual size for consumers, and growthPerStream for the two
	// ends of each stream.
	baseGrowth, growthPerStream = 512, 2
	// The cache drops one more chunk for every putsToShrink that are added, so that it frees unused memory.
	putsToShrink = 8
	// wasRead has readsPerChunk times as many chunks as fit. If reads repeat more rarely, growing would save few.
	readsPerChunk = 4
)

// maxGrowth returns the limit for cacheGrowth.bytes.
func (s *Store) maxGrowth() int {
	chunks := min(baseGrowth+growthPerStream*len(s.streams), s.cfg.MaxCacheGrowth/s.cfg.ChunkSize)
	return chunks * s.cfg.ChunkSize
}

// recordRead records that a chunk was read from its file, and reports whether that has happened lately.
func (s *Store) recordRead(place chunkPlace) (again bool) {
	g := &s.cache.growth
	if g.wasRead == nil {
		g.wasRead = make(map[chunkPlace]bool)
	}
	if len(g.wasRead) > s.maxGrowth()/s.cfg.ChunkSize*readsPerChunk {
		clear(g.wasRead)
	}
	again = g.wasRead[place]
	g.wasRead[place] = true
	return again
}

// keepOrDrop handles a chunk that has left the ring. Unless grow is set, it can only replace an older one.
func (c *cache) keepOrDrop(old cachedChunk, grow bool, maxBytes int) {
	g := &c.growth
	g.puts++
	if g.bytes > 0 && g.puts%putsToShrink == 0 {
		c.dropOldest()
	}
	replaces := !grow && g.bytes > 0
	if replaces {
		c.dropOldest()
	}
	if !grow && !replaces || old.bytes > maxBytes-g.bytes {
		c.drop(old.id) // not the oldest: if readers take turns, that one is needed next
		return
	}
	g.queue = append(g.queue, old)
	g.bytes += old.bytes
}

func (c *cache) dropOldest() {
	g := &c.growth
	c.drop(g.queue[g.oldest].id)
	g.bytes -= g.queue[g.oldest].bytes
	g.oldest++
	if g.oldest > len(g.queue)/2 { // moving the queue each time would be slow with many streams
		g.queue = slices.Delete(g.queue, 0, g.oldest)
		g.oldest = 0
	}
}

// shrinkCache frees the share of a deleted stream, because an idle store adds no chunks that would replace it.
func (s *Store) shrinkCache() {
	share := s.cache.growth.bytes / (len(s.streams) + 1)
	maxBytes := min(s.cache.growth.bytes-share, s.maxGrowth())
	for s.cache.growth.bytes > maxBytes {
		s.cache.dropOldest()
	}
}
