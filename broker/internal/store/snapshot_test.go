package store

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

func encodeState(st *Stream) []byte { return contentOf(st.snapshot(st.savedPosition)) }

func contentOf(s stateSnapshot) []byte {
	for _, block := range s.blocks {
		block.encode()
	}
	file, _ := s.content()
	return JoinSeq(file)
}

// A snapshot does not see the changes that the stream makes before the snapshot is encoded.
func TestSnapshotWhileChanging(t *testing.T) {
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 1))
		st := mustOpen(t, small(vfs.Memory())).Create("A", Limits{PerSubject: seed % 4}, nil)
		add := func() { st.Append(1, fmt.Append(nil, "s.", random.IntN(800)), nil, nil) }
		for range 1000 {
			add()
		}
		want, snapshot := encodeState(st), st.snapshot(0)
		for range 1 + random.IntN(10) {
			add()
			st.Delete(random.Uint64N(st.last))
		}
		st.DropBefore([]uint64{0, 900, 5000}[seed%3])
		if !bytes.Equal(contentOf(snapshot), want) {
			t.Errorf("seed %d: the snapshot has changed", seed)
		}
	}
}

// A checkpoint encodes many subjects in several calls of Take. Changes between these calls survive.
func TestCheckpointInSteps(t *testing.T) {
	cfg := small(newDisk(rand.New(rand.NewPCG(1, 1))))
	cfg.JournalSize, cfg.Background = 1<<20, func(f func()) { f() }
	s := mustOpen(t, cfg)
	st := s.Create("A", Limits{PerSubject: 2}, nil)
	for i := range 20 * blockSize {
		st.Append(1, fmt.Append(nil, "s.", i), nil, nil)
	}
	mustCommit(t, s)
	s.wantsCheckpoint = true
	steps := 0
	for ; steps == 0 || s.preparing != nil; steps++ {
		st.Append(1, fmt.Append(nil, "s.", 100*steps), nil, nil)
		mustCommit(t, s)
	}
	if steps < 10 {
		t.Errorf("%d steps are enough", steps)
	}
	if have := mustOpen(t, cfg).Streams()["A"]; have.savedPosition == 0 || have.State() != st.State() {
		t.Errorf("%+v saved at %d, want %+v", have.State(), have.savedPosition, st.State())
	}
}

// A checkpoint takes the snapshots of many streams in several calls of Take. Meanwhile, streams get small and large
// messages or are removed. The power fails after one of these calls.
func TestCheckpointOfManyStreams(t *testing.T) {
	testenv.NeedAll(t)
	const streams = 12
	for cut := 1; cut <= 3*streams; cut++ {
		d := newDisk(rand.New(rand.NewPCG(1, uint64(cut))))
		cfg := small(d)
		cfg.JournalSize, cfg.Damaged = 1<<20, func(d Damage) { t.Error(d) }
		s := mustOpen(t, cfg)
		for i := range streams {
			s.Create(fmt.Sprint(i), Limits{Messages: 2}, nil)
		}
		for round := range 2 { // the first checkpoint saves earlier states
			for _, st := range s.Streams() {
				st.Append(1, []byte("a"), nil, nil)
			}
			s.wantsCheckpoint = true
			for mustCommit(t, s); round == 0 && s.preparing != nil; {
				mustCommit(t, s)
			}
		}
		for step := range cut {
			if step == streams/2 && s.preparing == nil {
				t.Fatal("the checkpoint has too few steps")
			}
			if st := s.Streams()[fmt.Sprint(step%streams)]; st != nil && step%3 < 2 {
				st.Append(1, []byte("b"), nil, make([]byte, step%3*2*cfg.ChunkSize))
			} else if st != nil {
				s.Remove(st)
			}
			mustCommit(t, s)
		}
		cfg.FS = d.restart()
		have := mustOpen(t, cfg).Streams()
		for name, st := range s.Streams() {
			if have[name] == nil || have[name].State() != st.State() || len(have) != len(s.Streams()) {
				t.Fatalf("after %d steps: stream %s differs, or there are %d streams instead of %d", cut, name, len(have), len(s.Streams()))
			}
			if _, ok := have[name].Get(st.last); !ok {
				t.Fatalf("after %d steps: the last message of stream %s is missing", cut, name)
			}
		}
	}
}

// A step removes fewer messages if they are large.
func TestLargeMessagesInSteps(t *testing.T) {
	st := mustOpen(t, Config{FS: vfs.Memory(), Volatile: true}).Create("A", Limits{Age: 1}, nil)
	for range 100 {
		st.Append(1, []byte("a"), nil, make([]byte, 128<<10))
	}
	if n := st.DropSome(90, st.budget(Millisecond)); n != 5 {
		t.Errorf("one step has removed %d messages of 128 KiB, want 5", n)
	}
	if next := st.Expire(10, 10, st.budget(Millisecond)); next != 10 || st.State().Messages != 90 {
		t.Errorf("%d messages are left after one step of Expire, want 90", st.State().Messages)
	}
}

// A snapshot leaves long lists of sequences to the checkpoint's goroutine. Later changes of these lists do
// not reach it.
func TestSnapshotOfLongLists(t *testing.T) {
	const subjects, messages = 3, 3000
	for _, deleted := range []uint64{1 + subjects, messages / 2, messages} {
		st := streamInMemory(t, Limits{PerSubject: messages})
		for i := range messages {
			st.Append(1, fmt.Append(nil, "s.", i%subjects), nil, nil)
		}
		st.Append(1, []byte("s.1.short"), nil, nil)
		st.Append(1, []byte("s.1.short"), nil, nil)
		want := copyOlderSeqs(st)
		st.store.checkpointing.Store(true)
		snapshot := st.snapshot(0)
		st.Delete(deleted)
		st.Delete(deleted - subjects)
		for i := range 2 * subjects {
			st.Append(1, fmt.Append(nil, "s.", i%subjects), nil, nil)
		}
		if n := len(snapshot.blocks[0].subjects.b); n == 0 || n > maxShortList {
			t.Errorf("the stream has encoded %d bytes", n)
		}
		saved := st.store.newStream(st.id)
		if err := saved.decode(contentOf(snapshot)); err != nil || !maps.EqualFunc(copyOlderSeqs(saved), want, slices.Equal) {
			t.Errorf("after the deletion of %d, the snapshot has other sequences; error: %v", deleted, err)
		}
	}
}

// A step of a checkpoint encodes fewer blocks if their subjects have many messages.
func TestBlocksCostByTheirMessages(t *testing.T) {
	const blocks = 4
	st := mustOpen(t, Config{FS: vfs.Memory()}).Create("A", Limits{PerSubject: maxShortList}, nil)
	for i := range blocks * blockSize * maxShortList {
		st.Append(1, fmt.Appendf(nil, "s.%04d", i/maxShortList), nil, nil)
	}
	cp := &checkpoint{store: st.store, unencoded: st.snapshot(0).blocks}
	if cp.prepare(st.budget(blocks * blockSize)); len(cp.unencoded) != blocks-1 {
		t.Errorf("%d of %d blocks are left after one step", len(cp.unencoded), blocks)
	}
}

// A chunk that is too large for the cache is not read again for each of its small messages.
func TestLargeChunkInSteps(t *testing.T) {
	const small = 500
	st := mustOpen(t, Config{FS: vfs.Memory(), Volatile: true}).Create("A", Limits{}, nil)
	for range small {
		st.Append(1, []byte("a"), nil, nil)
	}
	st.Append(1, []byte("a"), nil, make([]byte, maxCachedChunk))
	st.Append(1, []byte("a"), nil, nil)
	if _, remaining := st.CountBack(nil, small+1, small, st.budget(Millisecond)); remaining > 0 {
		t.Errorf("one step has counted %d of %d messages", small-remaining, small)
	}
	if n := st.DropSome(small+1, st.budget(Millisecond)); n != small {
		t.Errorf("one step has removed %d of %d messages", n, small)
	}
}

func copyOlderSeqs(st *Stream) map[string][]uint64 {
	lists := make(map[string][]uint64)
	for info := range st.subjects.all() {
		lists[info.name] = slices.Clone(st.olderSeqs.Get(info.name))
	}
	return lists
}
