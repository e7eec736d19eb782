package msgids

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"testing"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

func generatedID(publisher, counter uint32) []byte {
	return fmt.Appendf(nil, "%08x-0a1b-8c2d-8000-0000%08x", publisher, counter)
}

// randomID returns an ID from a small set. Many differ from a generated one in only one byte.
func randomID(r *rand.Rand) []byte {
	id := generatedID(r.Uint32N(3), r.Uint32N(400)-200)
	switch r.IntN(8) {
	case 0:
		return bytes.ToUpper(id)
	case 1:
		id[r.IntN(len(id))] = "0189afgAF-/:`\x00\xb1"[r.IntN(15)]
	case 2:
		return id[r.IntN(len(id)):]
	}
	return id
}

func TestWindowAgreesWithAMap(t *testing.T) {
	type entry struct {
		id []byte
		arrival
	}
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 0))
		d := Load(nil, true, 0, 0, 0)
		d.index.first, d.order.firstText = math.MaxUint32>>(seed%2)-100, math.MaxUint32-100 // they wrap around
		latest, all := map[string]arrival{}, []entry(nil)
		var a arrival
		var expiredBefore int64
		for step := range 20_000 {
			id, want := randomID(r), uint64(0)
			if known := latest[string(id)]; known.received >= expiredBefore {
				want = known.seq
			}
			if got := d.SeqOf(id); got != want {
				t.Fatalf("seed %d, step %d: %q has the message %d, want %d", seed, step, id, got, want)
			}
			if want == 0 || r.IntN(4) == 0 { // a mirror also stores repeated IDs
				a = arrival{a.seq + 1, a.received + r.Int64N(3), a.receivedWall + r.Int64N(3)}
				if r.IntN(200) == 0 {
					a.seq, a.receivedWall = a.seq+r.Uint64N(1<<33), r.Int64N(1<<34)
				}
				d.Add(id, a.seq, a.received, a.receivedWall, true)
				latest[string(id)], all = a, append(all, entry{id, a})
			}
			if r.IntN(300) != 0 {
				continue
			}
			expiredBefore = max(expiredBefore, a.received+1-r.Int64N(1<<r.IntN(24)))
			d.Forget(expiredBefore, new(store.Meter))
			var state []byte
			for _, e := range all {
				if e.received >= expiredBefore {
					state = e.append(state, e.id)
				}
			}
			if !bytes.Equal(d.state(), state) {
				t.Fatalf("seed %d, step %d: the saved state differs", seed, step)
			}
		}
	}
}

func TestMemoryOfIDs(t *testing.T) {
	const n = 100_000
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for name, tc := range map[string]struct {
		id    func(i uint32) []byte
		limit int
	}{
		"one publisher":    {func(i uint32) []byte { return generatedID(1, i) }, 40},
		"many publishers":  {func(i uint32) []byte { return generatedID(i%1000, i/1000*64) }, 40},
		"one message each": {func(i uint32) []byte { return generatedID(i, 1) }, 40},
		"own IDs":          {func(i uint32) []byte { return fmt.Appendf(nil, "%036d", i) }, 112},
	} {
		before, d := heap(), Load(nil, true, 0, 0, 0)
		for i := range uint32(n) {
			d.Add(tc.id(i), uint64(i+1), int64(i), int64(i), true)
		}
		for _, left := range []int{n, n / 2, 0} {
			for d.order.len() > left {
				d.Forget(int64(n-left), new(store.Meter))
			}
			const noise = 64 << 10
			used, counted := heap()-before, d.Memory()
			if counted > tc.limit*left || used > counted+noise || used < counted*9/10-noise {
				t.Errorf("%s: %d IDs use %d bytes, and count as %d", name, left, used, counted)
			}
		}
	}
}

// A checkpoint needs no memory for the encoded IDs, and Open needs it only once.
func TestMemoryToSaveAndReadIDs(t *testing.T) {
	const n = 100_000
	allocated := func(f func()) int {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		return int(after.TotalAlloc - before.TotalAlloc)
	}
	dir, err := vfs.Dir(t.TempDir())
	testenv.Must(t, err)
	defer dir.Close()
	s, err := store.Open(store.Config{FS: dir})
	testenv.Must(t, err)
	d := Load(s.Create("S", store.Limits{}, nil), false, 0, 0, 0)
	for i := range uint32(n) {
		d.Add(generatedID(1, i), uint64(i+1), int64(i), int64(i), false)
	}
	testenv.Must(t, s.Take().Commit())
	want := d.state()

	if got := allocated(func() { testenv.Must(t, s.Close()) }); got > len(want)/2 {
		t.Errorf("the checkpoint allocated %d bytes for a state of %d", got, len(want))
	}
	got := allocated(func() { s, err = store.Open(store.Config{FS: dir}) })
	testenv.Must(t, err)
	defer s.Close()
	if got >= 2*len(want) {
		t.Errorf("Open allocated %d bytes for a state of %d", got, len(want))
	}
	if loaded := Load(s.Streams()["S"], false, n, 0, 0); !bytes.Equal(loaded.state(), want) {
		t.Error("the loaded IDs differ")
	}
}
