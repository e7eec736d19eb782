package store

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// The ways in which a segment ends or is compacted.
const (
	endedByMessage = "a message ends a small segment"
	endedInChunk   = "a segment ends within a chunk"
	endedByRemoval = "a removal ends a segment"
	endedLarge     = "a removal ends a segment with large messages"
	compactedHoles = "a sparse segment is compacted"
	compactedStart = "a segment without its first messages is compacted"
	compactedEmpty = "an empty segment is discarded"
	joinedSmall    = "small segments are joined"
)

var allWays = []string{endedByMessage, endedInChunk, endedByRemoval, endedLarge, compactedHoles, compactedStart, compactedEmpty, joinedSmall}

// tide makes a stream grow and shrink at random.
type tide struct {
	*player
	// ways has the ways that the store has taken since the last call of next.
	ways map[string]bool
}

// next makes some changes, and returns their batch or nil.
func (p *tide) next() *Batch {
	p.ways = make(map[string]bool)
	st, want := p.store.Streams()["A"], p.model["A"]
	from := st.first + p.rand.Uint64N(st.last+2-st.first)
	switch p.rand.IntN(9) {
	case 0, 1, 2:
		for range p.rand.IntN(80) {
			p.append(st, want)
		}
	case 3:
		from = max(from, st.last-min(st.last, p.rand.Uint64N(30)))
		st.DropBefore(from)
		want.remove(func(m modelMessage) bool { return m.seq < from })
	case 4:
		kept := 2 + p.rand.Uint64N(40)
		want.remove(func(m modelMessage) bool { return m.seq >= from && m.seq%kept > 0 && st.Delete(m.seq) })
	}
	return p.take(st)
}

func (p *tide) append(st *Stream, want *modelStream) {
	size := p.rand.IntN(40)
	if p.rand.IntN(150) == 0 {
		size = 2 * p.store.cfg.ChunkSize
	}
	m := modelMessage{subject: "a", payload: fmt.Sprint(st.last, strings.Repeat("x", size))}
	st.Append(0, []byte(m.subject), nil, []byte(m.payload))
	want.append(0, m)
	if seg := st.segments[len(st.segments)-1]; seg.full && int(seg.size) < p.store.cfg.SegmentSize {
		p.ways[endedByMessage] = true
		if size, _, _ := seg.chunkExtent(len(seg.index) - 1); int(size) < p.store.cfg.ChunkSize {
			p.ways[endedInChunk] = true
		}
	}
}

// take calls Take, and compares the segments before and after it.
func (p *tide) take(st *Stream) *Batch {
	before := make(map[*segment]segment)
	for _, seg := range st.segments {
		before[seg] = *seg
	}
	b := p.store.Take()
	for seg, old := range before {
		switch {
		case seg.full && !old.full && old.referenced:
			p.ways[endedLarge] = true
		case seg.full && !old.full:
			p.ways[endedByRemoval] = true
		case slices.Contains(st.segments, seg):
		case old.live == 0:
			p.ways[compactedEmpty] = true
		case old.liveSize >= old.size/2:
			p.ways[joinedSmall] = true
		case len(old.deleted)+len(old.deletedSeqs) == 0:
			p.ways[compactedStart] = true
		default:
			p.ways[compactedHoles] = true
		}
	}
	return b
}

func newTide(t *testing.T, r *rand.Rand, cfg Config) *tide {
	p := &tide{player: &player{t: t, rand: r, store: mustOpen(t, cfg), model: model{"A": {}}}}
	p.store.Create("A", Limits{}, nil)
	mustCommit(t, p.store)
	return p
}

// tideConfig returns a configuration in which the largest segments have 25 times the size of the smallest.
func tideConfig(t *testing.T, fs vfs.FS) Config {
	return Config{FS: fs, Key: 7, JournalSize: 12_000, SegmentSize: 20_000, ChunkSize: 100,
		Damaged: func(d Damage) { t.Error(d) }, CompactionFailed: func(string, error) {}}
}

// The disk fails soon after the store has taken each way, and at times in the middle of the next one.
func TestFaultsAfterEachWay(t *testing.T) {
	faults := map[string]func(*disk){
		"power loss": func(d *disk) { d.steps = d.rand.IntN(60) },
		"full disk":  func(d *disk) { d.freeSpace = d.rand.IntN(300) },
	}
	for name, fault := range faults {
		for i, way := range allWays {
			t.Run(name+"/"+way, func(t *testing.T) {
				for seed := range uint64(testenv.Pick(1, 20, 1000)) {
					failAfter(t, rand.New(rand.NewPCG(seed, uint64(i))), way, fault)
					if t.Failed() {
						t.Fatalf("seed %d", seed)
					}
				}
			})
		}
	}
}

func failAfter(t *testing.T, r *rand.Rand, way string, fault func(*disk)) {
	d := newDisk(r)
	p := newTide(t, r, tideConfig(t, d))
	for range 2 {
		committed := p.commitUntilFailure(d, way, fault)
		if r.IntN(3) == 0 { // only the process ends
			d.powerOff, d.steps, d.freeSpace = false, -1, -1
		} else {
			d = d.restart()
		}
		p.store = mustOpen(t, tideConfig(t, d))
		if text := committed.differs(p.store); text == "" {
			p.model = committed
		} else if other := p.model.differs(p.store); other != "" { // the failed commit may be complete
			t.Errorf("%s; or %s", text, other)
			return
		}
	}
}

// commitUntilFailure starts the fault when the store has taken a way. It returns the model of the last commit.
func (p *tide) commitUntilFailure(d *disk, way string, fault func(*disk)) model {
	isReached := false
	for range 20_000 {
		committed := p.model.clone()
		b := p.next()
		if p.ways[way] && !isReached {
			isReached = true
			fault(d)
		}
		if b == nil {
			continue
		}
		err := b.Commit()
		if errors.Is(err, errPower) || errors.Is(err, errFull) {
			return committed
		}
		testenv.Must(p.t, err)
		if text := p.model.exceedsBound(p.store); text != "" {
			p.t.Error(text)
		}
		d.freeSpace = min(d.freeSpace, 300) // another program takes the space of removed files
	}
	p.t.Fatalf("the disk has not failed; the way was reached: %v", isReached)
	return nil
}

func TestBoundInMemory(t *testing.T) {
	cfg := tideConfig(t, vfs.Memory())
	cfg.Volatile = true
	p := newTide(t, rand.New(rand.NewPCG(1, 16)), cfg)
	for range testenv.Pick(500, 10_000, 500_000) {
		p.next()
		settle(t, p.store)
		if text := p.model.exceedsBound(p.store); text != "" {
			t.Fatal(text)
		}
		st := p.store.Streams()["A"]
		checkReadable(t, st, st.State())
		files, _ := cfg.FS.List(st.dir())
		if segments := len(st.segments); len(files) > segments {
			t.Fatalf("%d files for %d segments", len(files), segments)
		}
	}
}

// settle commits until the store has no more work.
func settle(t testing.TB, s *Store) {
	t.Helper()
	for s.Urgent() {
		mustCommit(t, s)
	}
}

// Each checkpoint starts a new chunk, so no message of a quiet stream fills one.
func TestQuietStreamFreesItsFiles(t *testing.T) {
	s := mustOpen(t, small(vfs.Memory()))
	st := s.Create("A", Limits{Messages: 2}, nil)
	for range 100 {
		st.Append(0, []byte("a"), nil, make([]byte, 100))
		s.wantsCheckpoint = true
		settle(t, s)
	}
	if _, err := vfs.ReadFile(s.cfg.FS, st.file(0)); err == nil {
		t.Error("the first file still exists")
	}
}

// The journal refers to a file that is larger than the rule allows. Open must not write an index between its messages.
func TestReplayKeepsOversizedFileWithLargeMessages(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 23)))
	s := mustOpen(t, Config{FS: d, JournalSize: 12_000, ChunkSize: 1000})
	old := s.Create("A", Limits{}, nil)
	for _, size := range []int{2000, 10, 2000} {
		old.Append(0, []byte("a"), nil, make([]byte, size))
	}
	mustCommit(t, s)

	s = mustOpen(t, tideConfig(t, d.restart()))
	settle(t, s)
	checkReadable(t, s.Streams()["A"], old.State())
}

// oversizedStream returns a stream of a closed store. Its only segment is far too large for tideConfig.
func oversizedStream(t *testing.T, d *disk) *Stream {
	s := mustOpen(t, Config{FS: d, JournalSize: 12_000})
	st := s.Create("A", Limits{Messages: 5}, nil)
	for range 40 {
		st.Append(0, []byte("a"), nil, make([]byte, 1000))
		st.endChunk()
	}
	testenv.Must(t, s.Close())
	return st
}

// The power fails at each write that ends, copies and removes an oversized file. Or the space runs out there.
func TestFaultsWhileOversizedFileShrinks(t *testing.T) {
	faults := []func(d *disk, n int){
		func(d *disk, n int) { d.steps = n },
		func(d *disk, n int) { d.freeSpace = 500 * n },
	}
	for _, fault := range faults {
		for n, isDone := 0, false; !isDone; n++ {
			if n == 200 {
				t.Fatal("the file does not shrink")
			}
			d := newDisk(rand.New(rand.NewPCG(uint64(n), 17)))
			old := oversizedStream(t, d)
			s := mustOpen(t, tideConfig(t, d))
			fault(d, n)
			for s.Urgent() && s.Err() == nil {
				if b := s.Take(); b != nil {
					_ = b.Commit() // Err returns the error
				}
			}
			isDone = s.Err() == nil && d.names[old.file(0)] == nil
			checkReadable(t, mustOpen(t, tideConfig(t, d.restart())).Streams()["A"], old.State())
		}
	}
}

func TestFailedEndKeepsTheStoreWorking(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 18)))
	oversizedStream(t, d)
	s := mustOpen(t, tideConfig(t, d))
	d.freeSpace = 0
	settle(t, s)
	if !s.compactionFailed || s.Streams()["A"].segments[0].full {
		t.Error("the segment has ended without space for its index, or there is no report")
	}
}

func TestCompactionWaitsForSpace(t *testing.T) {
	d := newDisk(rand.New(rand.NewPCG(1, 19)))
	old := oversizedStream(t, d)
	cfg, reports := tideConfig(t, d), 0
	free := int64(cfg.JournalSize) // enough for the copy or the journal
	cfg.FreeSpace = func() int64 { return free }
	cfg.CompactionFailed = func(string, error) { reports++ }
	s := mustOpen(t, cfg)
	settle(t, s)
	if reports != 1 || d.names[old.file(1)] != nil || !s.WaitsToReclaim() {
		t.Fatalf("the compaction does not wait: %d reports", reports)
	}
	checkReadable(t, s.Streams()["A"], old.State())

	free = math.MaxInt64
	settle(t, s)
	if d.names[old.file(0)] != nil || s.WaitsToReclaim() {
		t.Error("the compaction still waits")
	}
	checkReadable(t, s.Streams()["A"], old.State())
}

// Files that become unused during a checkpoint need no further change to be removed.
func TestIdleStoreRemovesGarbage(t *testing.T) {
	var background deferred
	cfg := small(vfs.Memory())
	cfg.Background = background.add
	s := mustOpen(t, cfg)
	st := s.Create("A", Limits{}, nil)
	st.Append(0, []byte("a"), nil, make([]byte, cfg.JournalSize))
	s.wantsCheckpoint = true
	settle(t, s)
	st.DropBefore(2)
	for range 2 {
		settle(t, s)
		background.run()
	}
	if _, err := vfs.ReadFile(cfg.FS, st.file(0)); err == nil {
		t.Error("the file still exists")
	}
}

// BenchmarkSegments stores messages that each remove another one: the first of the stream, or the previous one of a key.
func BenchmarkSegments(b *testing.B) {
	const perSegment = 16
	for _, size := range []struct{ streams, segments int }{{1, 100}, {1, 10_000}, {2000, 2}} {
		messages := size.segments * perSegment
		for _, limits := range []Limits{{Messages: uint64(messages)}, {PerSubject: 1}} {
			b.Run(fmt.Sprintf("streams=%d/segments=%d/bucket=%v", size.streams, size.segments, limits.PerSubject > 0), func(b *testing.B) {
				s := mustOpen(b, Config{FS: vfs.Memory(), Volatile: true, SegmentSize: perSegment << 10, ChunkSize: 2 << 10})
				subject, payload := []byte("a"), make([]byte, 1000)
				var streams []*Stream
				for i := range size.streams {
					st := s.Create(fmt.Sprint(i), limits, nil)
					for key := range uint64(messages) {
						st.Append(0, fmt.Append(nil, key*limits.PerSubject), nil, payload)
					}
					streams = append(streams, st)
				}
				for i := 0; b.Loop(); i++ {
					streams[i%len(streams)].Append(0, subject, nil, payload)
					s.Take()
				}
			})
		}
	}
}
