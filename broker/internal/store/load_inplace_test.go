package store

import (
	"bytes"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// A reader of a stream in memory gets most messages without a copy. The cache does not keep their removed files in memory.
func TestReadsInPlace(t *testing.T) {
	for _, size := range []int{4 << 10, 100 << 10} {
		s := mustOpen(t, Config{FS: vfs.Memory(), Volatile: true})
		st := s.Create("S", Limits{}, nil)
		messages := (12 << 20) / size
		for i := range messages {
			st.Append(1, []byte("a"), nil, bytes.Repeat([]byte{byte(i)}, size))
		}
		copies := 0
		for i := range messages {
			clear(s.cache.chunks)
			first, _, _ := st.Next(uint64(i+1), nil, Budget{})
			clear(s.cache.chunks)
			second, _, _ := st.Next(uint64(i+1), nil, Budget{})
			if bytes.Count(second.Payload, []byte{byte(i)}) != size {
				t.Fatalf("size %d: message %d has other bytes", size, i+1)
			}
			if &first.Payload[0] != &second.Payload[0] {
				copies++
			}
		}
		if copies > messages/4 { // each file begins with small blocks, which divide its chunks
			t.Errorf("size %d: %d of %d messages were copied", size, copies, messages)
		}
		st.Get(1)
		s.Remove(st)
		if n := len(s.cache.chunks); n > 0 {
			t.Errorf("size %d: %d chunks of a removed stream are cached", size, n)
		}
	}
}

// A stream on disk can have millions of chunks. A look-up for each of them would stall all streams.
func TestRemovalOnDiskSkipsTheCache(t *testing.T) {
	for name, remove := range map[string]func(*Stream){
		"purge":  func(st *Stream) { st.DropBefore(st.NextSeq()) },
		"remove": func(st *Stream) { st.store.Remove(st) },
	} {
		s := mustOpen(t, Config{FS: vfs.Memory()})
		st := s.Create("S", Limits{}, nil)
		st.Append(1, []byte("a"), nil, make([]byte, defaultChunkSize))
		st.Get(1)
		remove(st)
		if n := len(s.cache.chunks); n != 1 {
			t.Errorf("%s: %d chunks are cached, want 1", name, n)
		}
	}
}
