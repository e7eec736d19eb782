package store

import (
	"fmt"
	"testing"

	"vigil/broker/internal/store/vfs"
)

const (
	testChunkSize = 4 << 10
	manyReaders   = 2 * cachedChunks
	largeGrowth   = 1 << 30
)

func growingStore(t *testing.T, maxGrowth int) *Store {
	return mustOpen(t, Config{FS: vfs.Memory(), Volatile: true, ChunkSize: testChunkSize, MaxCacheGrowth: maxGrowth})
}

func appendChunks(st *Stream, n int) {
	for range n {
		st.Append(1, []byte("a"), nil, fullChunk[:testChunkSize])
	}
}

// readInTurns reads all chunks of a stream several times, and returns the misses of the last round.
func readInTurns(st *Stream, rounds int) (misses int) {
	for range rounds {
		misses = 0
		for _, seg := range st.segments {
			st.loadIndex(seg)
			for k := range seg.index {
				if st.store.cache.get(seg, k) == nil {
					misses++
				}
				st.load(seg, k)
			}
		}
	}
	return misses
}

func TestCacheGrowsAndShrinks(t *testing.T) {
	for name, shrink := range map[string]func(*Stream){
		"only writes":    func(st *Stream) { appendChunks(st, putsToShrink*manyReaders) },
		"deleted stream": func(st *Stream) { st.store.dropStream(st) },
	} {
		s := growingStore(t, largeGrowth)
		st := s.Create("A", Limits{}, nil)
		appendChunks(st, manyReaders)
		readInTurns(st, 1)
		if n := len(s.cache.chunks); n > cachedChunks {
			t.Errorf("%d chunks are cached after one replay", n)
		}
		misses := readInTurns(st, 6)
		if misses > 0 {
			t.Errorf("%d chunks are still read in each round", misses)
		}
		shrink(st)
		if n := len(s.cache.chunks); n > cachedChunks || s.cache.growth.bytes != 0 {
			t.Errorf("%s: %d chunks are still cached, with a growth of %d bytes", name, n, s.cache.growth.bytes)
		}
	}
}

func TestCacheGrowthIsLimited(t *testing.T) {
	for _, c := range []struct{ maxGrowth, stored, want int }{
		{0, manyReaders, 0},
		{40 * testChunkSize, manyReaders, 40},
		{largeGrowth, 2 * baseGrowth, baseGrowth + growthPerStream},
	} {
		s := growingStore(t, c.maxGrowth)
		st := s.Create("A", Limits{}, nil)
		appendChunks(st, c.stored)
		readInTurns(st, 3)
		if n := len(s.cache.chunks) - cachedChunks; n > c.want || n < c.want/2 {
			t.Errorf("%+v: the cache has grown by %d chunks", c, n)
		}
	}
}

func TestCacheOfAReaderDoesNotGrow(t *testing.T) {
	st := growingStore(t, largeGrowth).Create("A", Limits{}, nil)
	appendChunks(st, manyReaders)
	reader := st.newReader()
	readInTurns(reader, 3)
	if n := len(reader.store.cache.chunks); n > cachedChunks {
		t.Errorf("%d chunks are cached", n)
	}
}

// A stream at its limit needs its oldest chunk for each new message.
func TestManyFullStreamsStayCached(t *testing.T) {
	const limit, rounds = 100, 50
	s := growingStore(t, largeGrowth)
	var streams []*Stream
	for i := range manyReaders {
		streams = append(streams, s.Create(fmt.Sprint(i), Limits{Messages: limit}, nil))
	}
	for range limit + rounds {
		for _, st := range streams {
			st.Append(1, []byte("a"), nil, fullChunk[:100])
		}
	}
	if puts := s.cache.growth.puts; puts > manyReaders*rounds/3 {
		t.Errorf("%d chunks were read or written in %d rounds", puts, rounds)
	}
}

func TestSmallStreamsKeepTheirIndexes(t *testing.T) {
	s := growingStore(t, 0)
	for i := range 2 * cachedIndexes {
		st := s.Create(fmt.Sprint(i), Limits{}, nil)
		appendChunks(st, 1)
		st.endSegment(st.segments[0])
	}
	if s.streams["0"].segments[0].index == nil {
		t.Error("the index was dropped")
	}
}

func TestGrownCacheDoesNotAllocate(t *testing.T) {
	s := growingStore(t, 100*testChunkSize)
	seg, ch := new(segment), &chunk{data: make([]byte, testChunkSize)}
	allocations := testing.AllocsPerRun(20, func() {
		for k := range 1000 {
			s.recordRead(chunkPlace{offset: uint32(k)})
			s.putChunk(chunkID{seg, k}, ch, k%2 == 0)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
