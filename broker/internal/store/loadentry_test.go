package store

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestOnlyChunksInDemandAreLoaded(t *testing.T) {
	st := streamInMemory(t, Limits{})
	for seq := range uint64(3000) {
		st.Append(1, []byte("a"), nil, make([]byte, 300-seq%300))
	}
	forgetCache(st)
	for seq := uint64(2); seq < 2500; seq += 110 {
		var m Message
		work := metered(st, func() { m, _ = st.Get(seq) })
		if m.Seq != seq || work != entryReadWork {
			t.Errorf("Get(%d) returned %d with the work %d", seq, m.Seq, work)
		}
	}
	st.Get(3)
	if n := len(st.store.cache.entries.unverified.data); n > defaultChunkSize/8 {
		t.Errorf("the second read of a chunk needs %d bytes", n)
	}
	for range missesToLoad {
		st.Get(1000)
	}
	if work := metered(st, func() { st.Get(1000) }); work != 0 {
		t.Errorf("a hot message needs the work %d", work)
	}
}

// Reads and deletions of single entries meet damage in their chunk, and so does the repair after them.
func TestSingleEntriesOfADamagedChunk(t *testing.T) {
	const size, count = 64, 70 // of the entries
	for name, c := range map[string]struct {
		lost   []uint64
		damage func(entry []byte)
	}{
		"payloads":       {[]uint64{4, 9}, func(e []byte) { e[size-1]++ }},
		"sequence":       {[]uint64{4}, func(e []byte) { copy(e[8:16], e[size+8:]) }},
		"doubled length": {[]uint64{4}, func(e []byte) { binary.LittleEndian.PutUint32(e[4:], 2*size) }},
		"zeros":          {[]uint64{4}, func(e []byte) { clear(e[:size]) }},
		"two lengths":    {[]uint64{4, 9}, func(e []byte) { e[4]++ }},
	} {
		for _, stride := range []uint64{1, 2, 3, 1 << 31} {
			d := newDisk(rand.New(rand.NewPCG(1, 1)))
			reports := 0
			s := mustOpen(t, Config{FS: d, ChunkSize: 64 * size, JournalSize: 1 << 16, Damaged: func(Damage) { reports++ }})
			st := s.Create("A", Limits{}, nil)
			payload := func(i uint64) []byte { return bytes.Repeat([]byte{byte(i)}, size-entryHead-1) }
			for i := range uint64(count) {
				st.Skip(i * stride)
				st.Append(1, []byte("a"), nil, payload(i))
			}
			if stride != 2 { // the chunk is divided before the damage
				forgetCache(st)
			}
			st.Delete(5*stride + 1)
			mustCommit(t, s)
			for _, i := range c.lost {
				c.damage(d.names[st.file(0)].data[fileHead+i*size:])
			}
			forgetCache(st)
			st.Delete(7*stride + 1)
			gone := append(c.lost, 5, 7)
			for range 2 {
				for i := range uint64(count) {
					forgetCache(st)
					clear(s.cache.entries.misses[:])
					m, found := st.Get(i*stride + 1)
					if found == slices.Contains(gone, i) || found && !bytes.Equal(m.Payload, payload(i)) {
						t.Errorf("%s, stride %d: entry %d: %v, %x", name, stride, i, found, m.Payload)
					}
				}
				mustCommit(t, s)
			}
			if n := st.State().Messages; int(n) != count-len(gone) || reports == 0 {
				t.Errorf("%s, stride %d: %d messages, %d reports", name, stride, n, reports)
			}
		}
	}
}
