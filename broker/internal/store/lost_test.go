package store

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// After a stop, damage to the journal loses nothing. After a kill, the loss is reported, no sequence is used again,
// and the message files are kept.
func TestEndOfJournalIsLost(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"cut":     func(file string) error { return os.Truncate(file, fileHead+100) },
		"missing": os.Remove,
	} {
		for _, stopped := range []bool{false, true} {
			dir := t.TempDir()
			s, closeStore := onDisk(t, dir)
			st := s.Create("A", Limits{}, nil)
			mustCommit(t, s)
			for seq := range uint64(20) {
				st.Append(1, []byte("a"), nil, numbered("A", seq+1))
			}
			st.endChunk()
			mustCommit(t, s)
			killed := copySample(t, dir)
			if closeStore(); !stopped {
				dir = killed
			}
			for _, file := range glob(t, dir+"/journal/0*") {
				if err := damage(file); err != nil {
					t.Fatal(err)
				}
			}
			for start := range 2 {
				d, err := vfs.Dir(dir)
				if err != nil {
					t.Fatal(err)
				}
				reported := false
				s = mustOpen(t, Config{FS: d, Damaged: func(Damage) { reported = true }})
				missing := checkNumbered(t, s, map[string]uint64{"A": 20})
				if missing > 0 && (stopped || start == 0 && !reported) {
					t.Errorf("%s, stopped %v: %d messages are missing, reported: %v", name, stopped, missing, reported)
				}
				if st := s.Streams()["A"]; st != nil && st.NextSeq() <= 20 {
					t.Errorf("%s, stopped %v: the next sequence is %d", name, stopped, st.NextSeq())
				}
				if s.Close() != nil || d.Close() != nil {
					t.Fatal("cannot close the store")
				}
				glob(t, filepath.Join(dir, "streams/1/0*"))
			}
		}
	}
}

// runOnce opens the store in dir, calls use, and closes the store. It returns the reports of damage, one in each line.
func runOnce(t *testing.T, dir string, use func(*Store)) string {
	t.Helper()
	d, err := vfs.Dir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var reports []string
	s := mustOpen(t, Config{FS: d, Damaged: func(d Damage) { reports = append(reports, d.Error()) }})
	if use(s); s.Close() != nil || d.Close() != nil {
		t.Fatal("cannot close the store")
	}
	return strings.Join(reports, "\n")
}

// appendNumbered appends and commits n messages. A message file has them, too.
func appendNumbered(t *testing.T, st *Stream, n int) {
	t.Helper()
	for range n {
		st.Append(1, []byte("a"), nil, numbered(st.name, st.NextSeq()))
	}
	st.endChunk()
	mustCommit(t, st.store)
}

func removeAll(t *testing.T, pattern string) {
	t.Helper()
	for _, name := range glob(t, pattern) {
		if err := os.RemoveAll(name); err != nil {
			t.Fatal(err)
		}
	}
}

// A change of the configuration does not create a stream whose states are missing. Its messages stay in the files.
func TestStatesAreMissing(t *testing.T) {
	for _, c := range []struct {
		olderProgram bool
		later        int // number of messages after the change
	}{{false, 0}, {false, 5}, {true, 0}, {true, 5}} {
		dir := t.TempDir()
		runOnce(t, dir, func(s *Store) { appendNumbered(t, s.Create("A", Limits{}, nil), 20) })
		runOnce(t, dir, func(s *Store) {
			st := s.Streams()["A"]
			if c.olderProgram {
				st.encodeConfig(s.beginRecord(recordStream, st.id))
				s.endRecord(true)
			} else {
				st.Configure(Limits{}, nil)
			}
			appendNumbered(t, st, c.later)
			dir = copySample(t, dir) // as after a kill
		})
		if removeAll(t, dir+"/streams/1/state*"); c.olderProgram {
			removeAll(t, dir+"/"+committedFile)
		}
		if reports := runOnce(t, dir, func(*Store) {}); !strings.Contains(reports, "kept") {
			t.Errorf("%+v: %q", c, reports)
		}
		runOnce(t, dir, func(*Store) {})
		files := contents(t, dir+"/streams")
		for seq := range uint64(20 + c.later) {
			if !bytes.Contains(files, hex.AppendEncode(nil, numbered("A", seq+1))) {
				t.Errorf("%+v: no file has message %d", c, seq+1)
			}
		}
		if !c.olderProgram {
			glob(t, dir+"/journal/*"+damagedSuffix)
		}
	}
}

// checkLossIsReported checks that only the first Open reports a loss in stream A, whose last sequence was last. The
// files must keep all messages.
func checkLossIsReported(t *testing.T, dir string, last uint64) {
	t.Helper()
	for start := range 2 {
		reports := runOnce(t, dir, func(s *Store) {
			st := s.Streams()["A"]
			if st.NextSeq() <= last {
				t.Errorf("start %d: the next sequence is %d", start, st.NextSeq())
			}
			appendNumbered(t, st, 5)
		})
		if start == 0 && !strings.Contains(reports, "messages are missing") || start > 0 && reports != "" {
			t.Errorf("start %d: %q", start, reports)
		}
	}
	files := contents(t, dir+"/streams")
	for seq := range last {
		if !bytes.Contains(files, hex.AppendEncode(nil, numbered("A", seq+1))) {
			t.Errorf("no file has message %d", seq+1)
		}
	}
}

// copyStates copies the states of the first stream to another store.
func copyStates(t *testing.T, from, to string) {
	t.Helper()
	for _, name := range stateCopies {
		b, err := os.ReadFile(from + "/streams/1/" + name)
		if err != nil || os.WriteFile(to+"/streams/1/"+name, b, 0o600) != nil {
			t.Fatal("cannot copy", name)
		}
	}
}

func TestStatesAreOlder(t *testing.T) {
	dir := t.TempDir()
	runOnce(t, dir, func(s *Store) { appendNumbered(t, s.Create("A", Limits{}, nil), 5) })
	older := copySample(t, dir)
	runOnce(t, dir, func(s *Store) {
		s.cfg.SegmentSize = 500
		for range 10 {
			appendNumbered(t, s.Streams()["A"], 5)
		}
	})
	copyStates(t, older, dir)
	checkLossIsReported(t, dir, 55)
}

// After a compaction, the messages are in a file that an older state does not know. The last sequence is the same.
func TestFileOfStateIsMissing(t *testing.T) {
	dir := t.TempDir()
	runOnce(t, dir, func(s *Store) { appendNumbered(t, s.Create("A", Limits{}, nil), 5) })
	if err := os.Rename(dir+"/streams/1/0", dir+"/streams/1/7"); err != nil {
		t.Fatal(err)
	}
	if reports := runOnce(t, dir, func(*Store) {}); !strings.Contains(reports, "are kept") {
		t.Errorf("%q", reports)
	}
	glob(t, dir+"/streams/1/7"+damagedSuffix)
}

// The journal is kept for an unreadable stream. The mark still counts the stream's messages.
func TestOldestJournalIsMissing(t *testing.T) {
	dir := t.TempDir()
	runOnce(t, dir, func(s *Store) {
		appendNumbered(t, s.Create("A", Limits{}, nil), 5)
		s.Create("B", Limits{}, nil)
	})
	runOnce(t, dir, func(s *Store) {
		appendNumbered(t, s.Streams()["A"], 5)
		dir = copySample(t, dir) // as after a kill
	})
	state := dir + "/streams/1/state"
	if os.Remove(state) != nil || os.Mkdir(state, 0o700) != nil {
		t.Fatal("cannot replace the state")
	}
	for range 2 {
		if reports := runOnce(t, dir, func(s *Store) { appendNumbered(t, s.Streams()["B"], 1) }); reports != "" {
			t.Errorf("with an unreadable stream: %q", reports)
		}
	}
	removeAll(t, state)
	if reports := runOnce(t, copySample(t, dir), func(*Store) {}); reports != "" {
		t.Errorf("with the whole journal: %q", reports)
	}
	removeAll(t, glob(t, dir+"/journal/0*")[0])
	checkLossIsReported(t, dir, 10)
}

// A missing directory is reported once, and its number is not used again.
func TestDirectoryIsMissing(t *testing.T) {
	dir := t.TempDir()
	runOnce(t, dir, func(s *Store) {
		for _, name := range []string{"A", "B", "C"} {
			appendNumbered(t, s.Create(name, Limits{}, nil), 3)
		}
		s.Remove(s.Streams()["A"])
	})
	removeAll(t, dir+"/streams/3")
	if reports := runOnce(t, dir, func(*Store) {}); !strings.Contains(reports, "1 of 2 streams are missing") {
		t.Errorf("%q", reports)
	}
	var id uint32
	if reports := runOnce(t, dir, func(s *Store) { id = s.Create("D", Limits{}, nil).id }); reports != "" || id != 4 {
		t.Errorf("ID %d, %q", id, reports)
	}
}

// The checkpoint of a stop fails on a full disk. The store must still open, so that messages can be deleted.
func TestStopOnFullDisk(t *testing.T) {
	for free := 0; free < 300; free += 10 {
		d := newDisk(rand.New(rand.NewPCG(1, 16)))
		cfg := small(d)
		cfg.Damaged = func(d Damage) { t.Errorf("%d bytes are free: %v", free, d) }
		s := mustOpen(t, cfg)
		appendNumbered(t, s.Create("A", Limits{}, nil), 3)
		d.freeSpace = free
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = mustOpen(t, cfg)
		if n := checkNumbered(t, s, map[string]uint64{"A": 3}); n > 0 {
			t.Fatalf("%d bytes are free: %d messages are missing", free, n)
		}
		if free < 50 { // no state was saved
			s.Remove(s.Streams()["A"])
			mustCommit(t, s)
		}
	}
}

// Without the journal and its mark, only the first Open can detect the loss. The file must still be kept after a kill.
func TestKilledAfterLossWithoutMark(t *testing.T) {
	dir := t.TempDir()
	runOnce(t, dir, func(s *Store) { appendNumbered(t, s.Create("A", Limits{}, nil), 5) })
	runOnce(t, dir, func(s *Store) {
		appendNumbered(t, s.Streams()["A"], 5)
		dir = copySample(t, dir) // as after a kill
	})
	removeAll(t, dir+"/"+committedFile)
	removeAll(t, dir+"/journal/0*")
	runOnce(t, dir, func(s *Store) {
		appendNumbered(t, s.Streams()["A"], 5)
		s.checkpoints.Wait()
		dir = copySample(t, dir)
	})
	runOnce(t, dir, func(*Store) {})
	if !bytes.Contains(contents(t, dir+"/streams"), hex.AppendEncode(nil, numbered("A", 6))) {
		t.Error("no file has message 6")
	}
}

const markSample = "testdata/committed"

// The sample is the store of a killed program. Only its mark shows that the last frame was committed.
func TestStoredWithMark(t *testing.T) {
	if _, err := os.Stat(markSample); *writeFormat && err != nil {
		dir := t.TempDir()
		runOnce(t, dir, func(s *Store) { appendNumbered(t, s.Create("A", Limits{}, nil), 3) })
		runOnce(t, dir, func(s *Store) {
			s.cfg.JournalSize = 1000 // limits the zeros at the end of the file
			s.Streams()["A"].Configure(Limits{}, []byte("changed"))
			mustCommit(t, s)
			if err := os.CopyFS(markSample, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
		})
		removeAll(t, markSample+"/lock")
	}
	reports := runOnce(t, copySample(t, markSample), func(s *Store) {
		mark, ok, err := s.readMark()
		if !ok || err != nil || mark != (commitMark{s.position, 1, 1, 3}) {
			t.Errorf("%+v, %v, %v", mark, ok, err)
		}
		if checkNumbered(t, s, map[string]uint64{"A": 3}) > 0 || string(s.Streams()["A"].config) != "changed" {
			t.Error("changes are missing")
		}
	})
	if reports != "" {
		t.Error(reports)
	}
	dir := copySample(t, markSample)
	journal := glob(t, dir+"/journal/0*")[0]
	if err := os.Truncate(journal, fileHead+frameHead); err != nil {
		t.Fatal(err)
	}
	if reports := runOnce(t, dir, func(*Store) {}); !strings.Contains(reports, "are lost") {
		t.Errorf("%q", reports)
	}
	glob(t, journal+damagedSuffix)
}

func FuzzMark(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 15))
	for range 20 {
		f.Add(r.Uint64(), r.Uint32(), r.Uint32(), r.Uint64(), r.Uint())
	}
	f.Fuzz(func(t *testing.T, end uint64, lastID, streams uint32, seqs uint64, bit uint) {
		want := commitMark{end, lastID, streams, seqs}
		b := want.append(nil)
		if got, ok := parseMark(b); !ok || got != want {
			t.Errorf("%v is read as %v, %v", want, got, ok)
		}
		_, cutOK := parseMark(b[:bit%markSize])
		b[bit/8%markSize] ^= 1 << (bit % 8)
		if _, ok := parseMark(b); ok || cutOK {
			t.Error("a damaged mark is valid")
		}
	})
}
