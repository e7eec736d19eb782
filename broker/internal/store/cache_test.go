package store

import (
	"bytes"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// New chunks take the memory of old ones, but not while a message or a view may refer to it.
func TestReadChunksAreNotReused(t *testing.T) {
	s, err := Open(Config{FS: vfs.Memory(), Volatile: true, ChunkSize: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	st := s.Create("S", Limits{}, nil)
	fill := func(b byte, n int) (last uint64) {
		for range n {
			last = st.Append(1, []byte("a"), nil, bytes.Repeat([]byte{b}, 100))
		}
		return last
	}
	const many = 30 * cachedChunks
	cached, _ := st.Get(fill('c', many) - 20)
	open, _ := st.Get(fill('o', 20))
	inView := fill('v', 21)
	view := st.View()
	defer view.Close()
	fill('x', many)
	viewed, _, _, err := view.Next(inView)
	for b, m := range map[byte]Message{'c': cached, 'o': open, 'v': viewed} {
		if err != nil || bytes.Count(m.Payload, []byte{b}) != 100 {
			t.Errorf("%c: %q, %v", b, m.Payload, err)
		}
	}
}

// Large chunks take several places, so that the cache stays small.
func TestCacheHasFewLargeChunks(t *testing.T) {
	s := mustOpen(t, Config{FS: vfs.Memory(), Volatile: true})
	st := s.Create("S", Limits{}, nil)
	payload := make([]byte, 3*bytesPerPlace)
	for range cachedChunks / 2 {
		st.Append(1, []byte("a"), nil, payload)
	}
	if n := len(s.cache.chunks); n != cachedChunks/4 {
		t.Errorf("%d chunks are cached, want %d", n, cachedChunks/4)
	}
}
