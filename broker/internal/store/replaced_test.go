package store

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"vigil/internal/testenv"
)

// In a bucket with more keys than the cache holds, replaced messages are deleted without reading them. The stream has
// then the same messages as a map, even after a restart and after a crash.
func TestReplacedMessages(t *testing.T) {
	const keys = 4000
	rng := rand.New(rand.NewPCG(1, 1))
	disk := newDisk(rng)
	cfg := Config{FS: disk, ChunkSize: 300, SegmentSize: 10_000, JournalSize: 200_000}
	s := mustOpen(t, cfg)
	s.Create("B", Limits{PerSubject: 1}, nil)
	want := make(map[string]Message)
	var size uint64
	for round := range testenv.Pick(12, 30, 30) {
		st := s.Streams()["B"]
		for range 3000 {
			key := fmt.Sprint("b.", rng.IntN(keys))
			var header []byte
			if rng.IntN(2) == 0 {
				header = []byte("NATS/1.0\r\nA: b\r\n\r\n")
			}
			m := Message{Subject: []byte(key), Header: header, Payload: make([]byte, rng.IntN(50))}
			if old, ok := want[key]; ok {
				size -= st.Size(&old)
			}
			m.Seq = st.Append(1, m.Subject, m.Header, m.Payload)
			size += st.Size(&m)
			want[key] = m
		}
		unmarked := 0
		for _, seg := range st.segments {
			unmarked += len(seg.deletedSeqs)
		}
		if round > 3 && unmarked == 0 {
			t.Fatalf("round %d: no message was deleted without reading it", round)
		}
		if round%3 == 2 {
			mustCommit(t, s)
			if round%2 == 0 {
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
			}
			s = mustOpen(t, cfg)
			st = s.Streams()["B"]
		}
		if state := st.State(); state.Messages != uint64(len(want)) || state.Bytes != size || state.Subjects != len(want) {
			t.Fatalf("round %d: %+v, want %d messages of %d bytes", round, state, len(want), size)
		}
		n := 0
		for m, found, next := st.Next(0, nil, math.MaxInt); found; m, found, next = st.Next(next, nil, math.MaxInt) {
			if w := want[string(m.Subject)]; w.Seq != m.Seq || len(w.Payload) != len(m.Payload) {
				t.Fatalf("round %d: message %d of %s, want %d", round, m.Seq, m.Subject, w.Seq)
			}
			n++
		}
		if n != len(want) {
			t.Fatalf("round %d: %d messages, want %d", round, n, len(want))
		}
	}
}
