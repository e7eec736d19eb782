package store

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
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
				d, err := Dir(dir)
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

func FuzzMark(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 15))
	for range 20 {
		f.Add(r.Uint64(), r.Uint32(), r.Uint32(), r.Uint())
	}
	f.Fuzz(func(t *testing.T, end uint64, lastID, streams uint32, bit uint) {
		want := commitMark{end, lastID, streams}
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
