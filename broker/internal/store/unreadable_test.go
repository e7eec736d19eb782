package store

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// blockedStore is a store in a real directory. Its stream A has a state and several files, and so has B.
type blockedStore struct {
	*Store
	t    *testing.T
	path string
	cfg  Config
	last map[string]uint64 // the last committed sequences
}

func newBlockedStore(t *testing.T) *blockedStore {
	b := &blockedStore{t: t, path: t.TempDir(), last: make(map[string]uint64)}
	dir, err := vfs.Dir(b.path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = b.Close(), dir.Close() })
	b.cfg = small(dir)
	b.cfg.Damaged = func(d Damage) { t.Error(d) }
	b.Store = mustOpen(t, b.cfg)
	for _, name := range []string{"A", "B"} {
		b.Create(name, Limits{}, nil)
		b.add(name, 150)
	}
	b.checkpoint()
	return b
}

func (b *blockedStore) add(name string, n int) {
	st := b.Streams()[name]
	for range n {
		b.last[name] = st.Append(1, []byte("a"), nil, numbered(name, st.NextSeq()))
	}
	mustCommit(b.t, b.Store)
}

func (b *blockedStore) checkpoint() {
	b.wantsCheckpoint = true
	for b.add("B", 1); b.preparing != nil; {
		mustCommit(b.t, b.Store)
	}
}

// restart opens the store again, as after the process was killed.
func (b *blockedStore) restart() {
	_ = b.closeFiles()
	b.Store = mustOpen(b.t, b.cfg)
}

// block puts a directory in the place of each file, or a file in the place of a directory. Permissions would not stop root.
func (b *blockedStore) block(names ...string) (unblock func()) {
	b.closeLastFile()
	b.cache.files.close()
	clear(b.cache.chunks)
	away := b.t.TempDir()
	for _, name := range names {
		path := filepath.Join(b.path, name)
		info, err := os.Stat(path)
		testenv.Must(b.t, err)
		testenv.Must(b.t, os.Rename(path, filepath.Join(away, filepath.Base(name))))
		if info.IsDir() {
			testenv.Must(b.t, os.WriteFile(path, nil, 0o600))
		} else {
			testenv.Must(b.t, os.Mkdir(path, 0o700))
		}
	}
	return func() {
		for _, name := range names {
			testenv.Must(b.t, os.Remove(filepath.Join(b.path, name)))
			testenv.Must(b.t, os.Rename(filepath.Join(away, filepath.Base(name)), filepath.Join(b.path, name)))
		}
	}
}

// checkRecovery checks that only A is unreadable, and that it has all its messages after checkpoints and restarts.
func (b *blockedStore) checkRecovery(unblock func()) {
	b.t.Helper()
	if list := b.Unreadable(); len(list) != 1 || list[0].id != 1 {
		b.t.Fatalf("%d streams are unreadable, want only A", len(list))
	}
	for range 2 {
		b.add("B", 100)
		b.checkpoint()
		if err := b.Close(); err != nil {
			b.t.Fatal(err)
		}
		b.Store = mustOpen(b.t, b.cfg)
	}
	unblock()
	b.restart()
	if n := checkNumbered(b.t, b.Store, b.last); n > 0 || len(b.Unreadable()) > 0 {
		b.t.Errorf("%d messages are missing, and %d streams are unreadable", n, len(b.Unreadable()))
	}
	if have := b.Streams()["A"].State().Last; have != b.last["A"] {
		b.t.Errorf("the last sequence is %d, want %d", have, b.last["A"])
	}
	b.checkpoint()
	if b.KeepsJournal() {
		b.t.Error("the journal is still kept")
	}
}

func TestUnreadableWhileRunning(t *testing.T) {
	const firstFile = "streams/1/0"
	for name, run := range map[string]func(b *blockedStore, st *Stream) (unblock func()){
		"read": func(b *blockedStore, st *Stream) func() {
			unblock := b.block(firstFile)
			if m, found, _ := st.Next(1, nil, Budget{}); found {
				b.t.Errorf("the search has skipped to message %d", m.Seq)
			}
			st.Append(1, []byte("a"), nil, nil)
			st.DropBefore(st.NextSeq())
			return unblock
		},
		"limits": func(b *blockedStore, st *Stream) func() {
			unblock, before := b.block(firstFile), st.Savepoint()
			st.Append(1, []byte("a"), nil, nil)
			other := b.Streams()["B"]
			b.last["B"] = other.Append(1, []byte("a"), nil, numbered("B", other.NextSeq()))
			st.Configure(Limits{Messages: 1}, nil)
			st.RollBack(before)
			return unblock
		},
		"compaction": func(b *blockedStore, st *Stream) func() {
			b.compaction = &compaction{stream: st, old: []*segment{st.segments[0]}, fresh: st.newSegment()}
			return b.block(firstFile)
		},
		"backup": func(b *blockedStore, st *Stream) func() {
			unblock, v := b.block(firstFile), st.View()
			defer v.Close()
			if _, _, _, err := v.Next(1); err == nil {
				b.t.Error("the view has no error")
			}
			return unblock
		},
		"write": func(b *blockedStore, st *Stream) func() {
			unblock := b.block(st.file(st.nextFile - 1))
			st.Append(1, []byte("a"), nil, make([]byte, 1000))
			return unblock
		},
		"checkpoint": func(b *blockedStore, st *Stream) func() {
			st.endChunk()
			unblock := b.block(st.file(st.nextFile - 1))
			b.checkpoint()
			return unblock
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBlockedStore(t)
			b.add("A", 2) // these are only in the journal
			unblock := run(b, b.Streams()["A"])
			mustCommit(t, b.Store)
			b.checkRecovery(unblock)
		})
	}
}

func TestUnreadableAtOpen(t *testing.T) {
	for name, files := range map[string][]string{
		"one state":   {"streams/1/state"},
		"both states": {"streams/1/state", "streams/1/state.copy"},
		"directory":   {"streams/1"},
		"last file":   nil,
	} {
		t.Run(name, func(t *testing.T) {
			if name == "directory" && runtime.GOOS == "windows" {
				t.Skip("needs Unix: Windows has the same error for a file in the place of a directory as for a missing directory")
			}
			b := newBlockedStore(t)
			if st := b.Streams()["A"]; files == nil {
				files = []string{st.file(st.nextFile - 1)}
			}
			b.add("A", 20)
			unblock := b.block(files...)
			b.restart()
			b.checkRecovery(unblock)
		})
	}
}

// The journal does not grow for an unreadable stream whose state has all its changes.
func TestUnreadableWithoutChanges(t *testing.T) {
	b := newBlockedStore(t)
	unblock := b.block("streams/1/0")
	b.Streams()["A"].DropBefore(5)
	b.checkpoint()
	if b.KeepsJournal() {
		t.Error("the journal is kept")
	}
	b.checkRecovery(unblock)
}

// Reads begin to fail at a random moment. After checkpoints and a restart, the stream is the same as before the
// operation that has failed.
func TestUnreadableAtRandom(t *testing.T) {
	seqs := func(st *Stream) (list []uint64) {
		for loc := range st.messagesFrom(0) {
			list = append(list, loc.message().Seq)
		}
		return list
	}
	for seed := range uint64(testenv.Pick(20, 200, 5000)) {
		r := rand.New(rand.NewPCG(seed, 9))
		fs := &unreadableSegments{FS: vfs.Memory()}
		cfg := small(fs)
		cfg.Damaged = func(d Damage) { t.Error(seed, d) }
		s := mustOpen(t, cfg)
		limits := Limits{Messages: uint64(r.IntN(2) * 80), PerSubject: uint64(r.IntN(3))}
		st, model := s.Create("A", limits, nil), streamInMemory(t, limits)
		failAt := 100 + r.IntN(300)
		for i := range failAt + 300 {
			fs.failing = i >= failAt
			kind, subject, seq := r.IntN(20), fmt.Append(nil, "a.", r.IntN(100)), model.first+uint64(r.IntN(10))
			change := func(st *Stream) {
				switch kind {
				case 0:
					st.DropBefore(seq)
				case 1, 2:
					st.DeleteMatching(Filter{string(subject)}, 0, st.NextSeq(), Budget{})
				default:
					st.Append(1, subject, nil, make([]byte, 50))
				}
			}
			forgetCache(st)
			before := st.Savepoint()
			change(st)
			if st.RollBack(before); st.Err() == nil {
				change(model)
			}
			mustCommit(t, s)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		fs.failing = false
		if have, want := seqs(mustOpen(t, cfg).Streams()["A"]), seqs(model); !slices.Equal(have, want) {
			t.Fatalf("seed %d: the stream has %v, want %v", seed, have, want)
		}
	}
}
