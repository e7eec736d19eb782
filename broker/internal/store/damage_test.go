package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// filled returns a disk with a closed store. It has three streams of numbered messages. last is the
// number of messages in each.
func filled(t *testing.T, r *rand.Rand) (*disk, map[string]uint64) {
	t.Helper()
	d := newDisk(r)
	s := mustOpen(t, small(d))
	last := make(map[string]uint64)
	for _, name := range []string{"A", "B", "C"} {
		s.Create(name, Limits{}, nil)
	}
	for range 60 + r.IntN(100) {
		for range 1 + r.IntN(5) {
			st := s.Streams()[string(rune('A'+r.IntN(3)))]
			last[st.Name()] = st.Append(1, []byte("a"), nil, numbered(st.Name(), st.State().Last+1))
		}
		mustCommit(t, s)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return d, last
}

func numbered(stream string, seq uint64) []byte {
	return fmt.Appendf(nil, "%s %d %s", stream, seq, strings.Repeat("x", int(seq%50)))
}

func mustOpen(t testing.TB, cfg Config) *Store {
	t.Helper()
	if cfg.Background == nil {
		cfg.Background = func(f func()) { f() }
	}
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustCommit(t testing.TB, s *Store) {
	t.Helper()
	if b := s.Take(); b != nil {
		if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
	}
}

// Random bytes of one file are damaged. The store still serves everything else and reports what is
// missing. It returns no wrong messages, and uses no sequence twice.
func TestDamagedFiles(t *testing.T) {
	for seed := range uint64(testenv.Pick(30, 300, 30000)) {
		r := rand.New(rand.NewPCG(seed, 2))
		d, last := filled(t, r)
		file := damageOne(r, d)
		var named []string
		cfg := small(d)
		cfg.Damaged = func(d Damage) { named = append(named, d.Error()) }
		s, err := Open(cfg)
		if err != nil {
			t.Fatalf("seed %d: %s: %v", seed, file, err)
		}
		missing := checkNumbered(t, s, last)
		for name := range last {
			if st := s.Streams()[name]; st != nil && strings.HasPrefix(file, "streams/") && !strings.HasPrefix(file, st.dir()) {
				if n := checkNumbered(t, s, map[string]uint64{name: last[name]}); n > 0 {
					t.Errorf("seed %d: damage in %s: %[4]d messages of stream %[3]s are missing", seed, file, name, n)
				}
			}
		}
		for name := range last {
			if st := s.Streams()[name]; st != nil {
				if seq := st.Append(1, []byte("a"), nil, nil); seq <= last[name] {
					t.Errorf("seed %d: damage in %s: stream %s uses sequence %d again; the last one was %d", seed, file, name, seq, last[name])
				}
			}
		}
		mustCommit(t, s) // reports the damage that was found while reading
		if missing > 0 && len(named) == 0 {
			t.Errorf("seed %d: damage in %s: %d messages are missing, and no damage was reported", seed, file, missing)
		}
		if again := checkNumbered(t, s, last); again != missing {
			t.Errorf("seed %d: damage in %s: %d messages are missing before the repair, and %d after it", seed, file, missing, again)
		}
		if t.Failed() {
			t.Fatal(named)
		}
	}
}

// damageOne overwrites some bytes of one file and returns its name. It does not damage the last
// frame of the journal: after a power loss, an incomplete last write is normal.
func damageOne(r *rand.Rand, d *disk) string {
	names := slices.Sorted(maps.Keys(d.names))
	newest := ""
	for _, name := range names {
		if strings.HasPrefix(name, "journal/0") {
			newest = name
		}
	}
	for {
		name := names[r.IntN(len(names))]
		f := d.names[name]
		end := len(f.data)
		if name == newest {
			end = lastFrame(f.data)
		}
		if end == 0 {
			continue
		}
		at := r.IntN(end)
		for i := at; i < min(end, at+1+r.IntN(100)); i++ {
			f.data[i] ^= byte(1 + r.IntN(255))
		}
		return name
	}
}

// lastFrame returns the offset of the last frame in a journal file.
func lastFrame(b []byte) (last int) {
	key := checksum(7)
	start := uint64(0)
	if len(b) >= fileHead+8 {
		start = uint64(b[fileHead]) | uint64(b[fileHead+1])<<8 | uint64(b[fileHead+2])<<16 - fileHead
	}
	for at := fileHead; ; {
		_, size := key.frameAt(b[at:], start+uint64(at))
		if size == 0 {
			return last
		}
		last = at
		at += size
	}
}

// checkNumbered returns the number of missing messages. It fails for a message with a wrong
// payload.
func checkNumbered(t *testing.T, s *Store, last map[string]uint64) (missing int) {
	for name, n := range last {
		st := s.Streams()[name]
		if st == nil {
			missing += int(n)
			continue
		}
		for seq := uint64(1); seq <= n; seq++ {
			m, found := st.Get(seq)
			switch {
			case !found:
				missing++
			case !bytes.Equal(m.Payload, numbered(name, seq)):
				t.Errorf("message %d of %s is %q", seq, name, m.Payload)
			}
		}
	}
	return missing
}

// After a power loss between the writes of a state's two copies, one is older. If the journal that
// goes with it is gone, the store must not use it.
func TestOlderCopy(t *testing.T) {
	d, last := filled(t, rand.New(rand.NewPCG(1, 6)))
	fill := func(name string) { // fills several journal files
		s := mustOpen(t, small(d))
		for range 300 {
			st := s.Streams()[name]
			last[name] = st.Append(1, []byte("a"), nil, numbered(name, st.State().Last+1))
			mustCommit(t, s)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	older := slices.Clone(d.names["streams/1/state.copy"].data)
	fill("A")
	fill("B") // now the journal has no changes of A that are not in its state
	d.names["streams/1/state.copy"].data = older
	fill("B")
	d.names["streams/1/state"].data[20] ^= 1
	if n := checkNumbered(t, mustOpen(t, small(d)), last); n > 0 {
		t.Errorf("%d messages are missing", n)
	}
}

// A stream can be emptied before its first file was written.
func TestEmptiedUnwritten(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 7)))
	s := mustOpen(t, small(d))
	st := s.Create("A", Limits{}, nil)
	for size := range 500 { // the file would have any length
		st.Delete(st.Append(1, []byte("a"), nil, make([]byte, size)))
		mustCommit(t, s)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// A failed sync is not retried. The store is broken. When it is opened again, it has everything
// that was committed.
func TestFailedSync(t *testing.T) {
	d, last := filled(t, rand.New(rand.NewPCG(1, 3)))
	s := mustOpen(t, small(d))
	d.badSync = true
	s.Streams()["A"].Append(1, []byte("a"), nil, nil)
	if err := s.Take().Commit(); !errors.Is(err, ErrBroken) || !errors.Is(err, errSync) {
		t.Errorf("a failed sync: %v", err)
	}
	s.Streams()["A"].Append(1, []byte("a"), nil, nil)
	if err := s.Take().Commit(); !errors.Is(err, ErrBroken) {
		t.Errorf("a commit after a failed sync: %v", err)
	}
	if n := checkNumbered(t, mustOpen(t, small(d.restart())), last); n > 0 {
		t.Errorf("%d messages are missing", n)
	}
}

// Files that cannot be opened are not treated as damaged.
func TestTooManyOpenFiles(t *testing.T) {
	d, last := filled(t, rand.New(rand.NewPCG(1, 14)))
	cfg := small(d)
	cfg.Damaged = func(d Damage) { t.Error(d) }
	s := mustOpen(t, cfg)
	d.noOpen = true
	checkNumbered(t, s, last)
	if err := s.Take().Commit(); !errors.Is(err, ErrBroken) || !errors.Is(err, errOpen) {
		t.Errorf("a commit after reads failed: %v", err)
	}
	if _, err := Open(cfg); !errors.Is(err, errOpen) {
		t.Errorf("opening the store again: %v", err)
	}
	d.noOpen = false
	if n := checkNumbered(t, mustOpen(t, cfg), last); n > 0 {
		t.Errorf("%d messages are missing", n)
	}
}

// On a full disk, no commit succeeds without storing its changes, and no stored message is lost.
// When there is space again, the store works again.
func TestFullDisk(t *testing.T) {
	for seed := range uint64(testenv.Pick(10, 100, 5000)) {
		r := rand.New(rand.NewPCG(seed, 4))
		d, last := filled(t, r)
		s := mustOpen(t, small(d))
		d.freeSpace = r.IntN(20000)
		for full := false; !full; {
			st := s.Streams()[string(rune('A'+r.IntN(3)))]
			seq := st.Append(1, []byte("a"), nil, numbered(st.Name(), st.State().Last+1))
			if b := s.Take(); b.Commit() == nil {
				last[st.Name()] = seq
			} else {
				full = true
			}
		}
		d.freeSpace = -1
		s = mustOpen(t, small(d))
		if n := checkNumbered(t, s, last); n > 0 {
			t.Fatalf("seed %d: %d messages are missing", seed, n)
		}
		s.Streams()["A"].Append(1, []byte("a"), nil, nil)
		mustCommit(t, s)
	}
}

// A payload that looks like an entry is not mistaken for one.
func TestForgedEntries(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 5)))
	s := mustOpen(t, small(d))
	st := s.Create("A", Limits{}, nil)
	forged := checksum(0).appendEntry(nil, &Message{Seq: 2, Subject: []byte("a"), Payload: []byte("forged")})
	st.Append(1, []byte("a"), nil, bytes.Repeat(forged, 20))
	st.Append(1, []byte("a"), nil, []byte("real"))
	for range 20 {
		st.Append(1, []byte("a"), nil, make([]byte, 400))
	}
	mustCommit(t, s)
	f := d.names["streams/1/0"]
	f.data[4] ^= 1 // length of the first entry
	s.cache = cache{}
	if m, found := st.Get(2); !found || string(m.Payload) != "real" {
		t.Errorf("message 2 is %q, %v", m.Payload, found)
	}
}
