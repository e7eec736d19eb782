package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// The index finds the same subjects as a map that is searched whole.
func TestSubjectIndex(t *testing.T) {
	for seed := range uint64(testenv.Pick(4, 20, 200)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		name := func() string {
			tokens := make([]string, 1+rng.IntN(3))
			for i := range tokens {
				tokens[i] = []string{"a", "a-b", "ab", "b", "ÿ", fmt.Sprint(rng.IntN(40))}[rng.IntN(6)]
			}
			return strings.Join(tokens, ".")
		}
		x := subjectIndex{meter: new(Meter)}
		want := make(map[string]uint64) // name to last sequence
		for seq := uint64(1); seq < 20_000; seq++ {
			n := name()
			if rng.IntN(3) < int(seq/8_000) { // grows first, then shrinks
				x.remove(n)
				delete(want, n)
				continue
			}
			x.add([]byte(n), seq)
			want[n] = seq
		}
		for _, f := range []Filter{nil, {"a.*"}, {"*.a"}, {"a.>"}, {">"}, {"a"}, {"a.b", "a.*", "*.b.*"}, {"none"}} {
			got := make(map[string]uint64)
			var names []string
			for info := range x.matching(f) {
				got[info.name] = info.last
				names = append(names, info.name)
			}
			all := maps.Clone(want)
			maps.DeleteFunc(all, func(name string, _ uint64) bool { return !f.Matches([]byte(name)) })
			if !maps.Equal(got, all) || len(names) != len(all) {
				t.Errorf("seed %d: %v selects %d subjects, want %d", seed, f, len(names), len(all))
			}
			if len(f) < 2 && !slices.IsSorted(names) {
				t.Errorf("seed %d: the subjects of %v are not in order", seed, f)
			}
		}
		for range 5000 {
			n := name()
			if info := infoOf(&x, n); (info != nil) != (want[n] > 0) || info != nil && info.last != want[n] {
				t.Fatalf("seed %d: %s has %+v, want the last sequence %d", seed, n, info, want[n])
			}
		}
		bytes := 0
		for n := range want {
			bytes += len(n)
		}
		if x.count != len(want) || x.nameBytes != bytes {
			t.Errorf("seed %d: %d subjects of %d bytes, want %d of %d", seed, x.count, x.nameBytes, len(want), bytes)
		}
	}
}

// The last message of a subject is found after the newest ones were deleted, even after a restart.
func TestLastAfterDeletions(t *testing.T) {
	for _, reopen := range []bool{false, true} {
		disk := newDisk(rand.New(rand.NewPCG(1, 1)))
		s := mustOpen(t, Config{FS: disk})
		st := s.Create("S", Limits{}, nil)
		for i := range 100 {
			st.Append(int64(i+1), []byte(fmt.Sprint("s.", i%10)), nil, nil)
		}
		for seq := uint64(98); seq > 38; seq -= 10 { // s.7 keeps 8, 18, 28, 38
			st.Delete(seq)
		}
		if reopen {
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			st = mustOpen(t, Config{FS: disk}).Streams()["S"]
		}
		if got := sequencesOf(st, "s.7"); !slices.Equal(got, []uint64{8, 18, 28, 38}) {
			t.Errorf("reopened %v: messages %v", reopen, got)
		}
		if m, ok := st.LastOf([]byte("s.7")); !ok || m.Seq != 38 {
			t.Errorf("reopened %v: the last message is %d", reopen, m.Seq)
		}
		st.Delete(38)
		st.Delete(28)
		st.Delete(18)
		if m, ok := st.LastOf([]byte("s.7")); !ok || m.Seq != 8 {
			t.Errorf("reopened %v: the only message is %d", reopen, m.Seq)
		}
	}
}

func sequencesOf(st *Stream, subject string) (list []uint64) {
	for seq := uint64(0); ; {
		m, found, next := st.Next(seq, Filter{subject}, Budget{})
		if !found {
			return list
		}
		list, seq = append(list, m.Seq), next
	}
}

func TestThinnedIndexMergesItsBlocks(t *testing.T) {
	const subjects = 100 * blockSize
	for _, stride := range []int{1, subjects - 1, 7919} { // rising, falling and scattered
		x := subjectIndex{meter: new(Meter)}
		for i := range subjects {
			x.add(fmt.Appendf(nil, "%05d", i), 1)
		}
		for i := range subjects {
			if n := i * stride % subjects; n%100 > 0 {
				x.remove(fmt.Sprintf("%05d", n))
			}
		}
		if left := len(slices.Collect(x.all())); left != subjects/100 || len(x.blocks) > 1+4*left/blockSize {
			t.Errorf("stride %d: %d subjects have %d blocks", stride, left, len(x.blocks))
		}
		for n := range subjects {
			if found := infoOf(&x, fmt.Sprintf("%05d", n)) != nil; found != (n%100 == 0) {
				t.Fatalf("stride %d: subject %d is found: %v", stride, n, found)
			}
		}
	}
}

func TestShortenedHistoryFreesItsList(t *testing.T) {
	const messages = 2000
	s := mustOpen(t, Config{FS: newDisk(rand.New(rand.NewPCG(1, 2)))})
	st := s.Create("B", Limits{PerSubject: messages}, nil)
	for range messages {
		st.Append(1, []byte("key"), nil, nil)
	}
	for seq := uint64(2); seq < messages; seq++ {
		st.Delete(seq)
	}
	if older := st.olderSeqs.Get("key"); !slices.Equal(older, []uint64{1}) || cap(older) > maxShortList {
		t.Errorf("the list %v has space for %d sequences", older, cap(older))
	}
}
