package store

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/broker/internal/store/vfs"

	"vigil/internal/testenv"
)

// changingStream is a stream with many subjects, and the subject of each of its messages.
type changingStream struct {
	*Stream
	rand     *rand.Rand
	subjects map[uint64]string
}

func newChangingStream(t *testing.T, seed uint64, cfg Config) *changingStream {
	c := &changingStream{mustOpen(t, cfg).Create("A", Limits{}, nil), rand.New(rand.NewPCG(seed, 3)), make(map[uint64]string)}
	c.OnRemoved(func(seq uint64, _ []byte) { delete(c.subjects, seq) })
	for range 200 {
		c.add()
	}
	return c
}

func (c *changingStream) add() {
	name := fmt.Sprintf("s.%d.%c", c.rand.IntN(30), 'a'+c.rand.IntN(3))
	c.subjects[c.Append(1, []byte(name), nil, nil)] = name
}

// change makes a few changes. It often deletes the last message of a subject.
func (c *changingStream) change() {
	for range c.rand.IntN(3) {
		switch n := c.rand.IntN(1000); {
		case n == 0:
			c.DropBefore(math.MaxUint64)
			clear(c.subjects)
		case n < 550:
			c.add()
		default:
			c.Delete(c.last - c.rand.Uint64N(min(c.last, 150)))
		}
	}
}

// selected returns the sequences of the messages that a filter selects, and the last one of each subject.
func (c *changingStream) selected(f Filter) (seqs []uint64, last map[string]uint64) {
	last = make(map[string]uint64)
	for seq, name := range c.subjects {
		if f.Matches([]byte(name)) {
			seqs, last[name] = append(seqs, seq), max(last[name], seq)
		}
	}
	slices.Sort(seqs)
	return seqs, last
}

var walkFilters = []Filter{{"s.>"}, {"s.*.a"}, {"*.7.*", "s.*.b", "s.1.c"}, {"s.3.a"}, {"*.none"}}

func TestExtentAndLastWhileChanging(t *testing.T) {
	for seed := range uint64(testenv.Pick(4, 100, 500)) {
		c := newChangingStream(t, seed, small(vfs.Memory()))
		for round := range 20 {
			f := walkFilters[round%len(walkFilters)]
			for c.change(); !c.PrepareLast(f, c.budget(7)); {
				c.change()
			}
			seqs, _ := c.selected(f)
			first, last, count := c.Extent(f)
			if int(count) != len(seqs) || count > 0 && (first > seqs[0] || last < seqs[count-1]) {
				t.Fatalf("seed %d, %v: %d messages from %d to %d, want %v", seed, f, count, first, last, seqs)
			}
			if have, want := c.LastSeq(f), slices.Max(append(seqs, 0)); have != want {
				t.Fatalf("seed %d, %v: the last message is %d, want %d", seed, f, have, want)
			}
		}
		for range 1000 {
			c.add()
		}
		if len(c.extents) > 0 {
			t.Errorf("seed %d: %d unused extents are still updated", seed, len(c.extents))
		}
	}
}

// More callers than maxExtents all get their results, even if some give up.
func TestManyExtents(t *testing.T) {
	c := newChangingStream(t, 1, small(vfs.Memory()))
	var waiting []Filter
	for i := range 3 * maxExtents {
		f := Filter{fmt.Sprintf("*.%d.*", i)}
		if c.PrepareLast(f, c.budget(1)); i >= maxExtents {
			waiting = append(waiting, f)
		}
	}
	for round := 0; len(waiting) > 0; round++ {
		if waiting = slices.DeleteFunc(waiting, func(f Filter) bool { return c.PrepareLast(f, c.budget(30)) }); round > 1000 {
			t.Fatalf("%d callers still wait", len(waiting))
		}
	}
}

func TestLastMessagesAndHas(t *testing.T) {
	for seed := range uint64(testenv.Pick(4, 20, 500)) {
		c := newChangingStream(t, seed, small(vfs.Memory()))
		for _, f := range append(walkFilters, nil) {
			for range 50 {
				c.change()
			}
			_, want := c.selected(f)
			l := c.LastMessages(f)
			for !l.Step(c.budget(SmallestBudget)) {
			}
			if !slices.Equal(l.Seqs, slices.Sorted(maps.Values(want))) {
				t.Fatalf("seed %d, %v: %v, want %v", seed, f, l.Seqs, want)
			}
			_ = c.store.Take().Commit() // compactions leave gaps in chunks
			for seq := range c.last + 2 {
				if _, want := c.subjects[seq]; c.Has(seq) != want {
					t.Fatalf("seed %d: Has(%d) is not %v", seed, seq, want)
				}
			}
		}
	}
}

// The checkpoint finds the last messages that the stream does not know, and the stream does not search.
func TestCheckpointFindsLastMessages(t *testing.T) {
	for seed := range uint64(testenv.Pick(3, 10, 300)) {
		c := newChangingStream(t, seed, small(vfs.Memory()))
		for range 5 {
			for range 20 {
				c.change()
			}
			_, want := c.selected(nil)
			unknown := c.Stream.subjects.lastUnknown.Len()
			snapshot := c.snapshot(0)
			if c.Stream.subjects.lastUnknown.Len() != unknown {
				t.Fatal("the stream has searched")
			}
			for range 20 {
				c.change()
			}
			for _, block := range snapshot.blocks {
				block.encode()
			}
			saved := c.store.newStream(c.id)
			if _, err := snapshot.complete(); err != nil {
				t.Fatal(err)
			}
			file, _ := snapshot.content()
			if err := saved.decode(JoinSeq(file)); err != nil {
				t.Fatal(err)
			}
			for name, s := range saved.Subjects(nil) {
				if s.Last != want[name] || saved.subjects.count != len(want) {
					t.Fatalf("seed %d: message %d for %s, want %d", seed, s.Last, name, want[name])
				}
			}
		}
	}
}

// A limit per subject is prepared without a search, while last messages are deleted.
func TestTrimmerWithUnknownLastMessages(t *testing.T) {
	for seed := range uint64(testenv.Pick(6, 30, 1000)) {
		c, limits := newChangingStream(t, seed, small(vfs.Memory())), Limits{PerSubject: 1 + seed%3}
		for range 50 {
			c.change()
		}
		for step := c.Trimmer(limits); !step(c.budget(5)); {
			c.change()
		}
		c.change()
		c.Configure(limits, nil)
		for info := range c.Stream.subjects.all() {
			want, _ := c.selected(Filter{info.name})
			if have := append(slices.Clone(c.olderSeqs.Get(info.name)), c.lastOf(info)); !slices.Equal(have, want) || len(want) > int(limits.PerSubject) {
				t.Fatalf("seed %d: %s has %v, want %v", seed, info.name, have, want)
			}
		}
	}
}
