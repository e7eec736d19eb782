package store

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"vigil/broker/internal/store/vfs"

	"vigil/internal/testenv"
)

// onDisk opens a store in a directory of the operating system.
func onDisk(tb testing.TB, dir string) (*Store, func()) {
	tb.Helper()
	d, err := vfs.Dir(dir)
	if err != nil {
		tb.Fatal(err)
	}
	s, err := Open(Config{FS: d, Key: 1, Damaged: func(d Damage) { tb.Error(d) }})
	if err != nil {
		tb.Fatal(err)
	}
	return s, func() {
		if err := s.Close(); err != nil {
			tb.Error(err)
		}
		_ = d.Close()
	}
}

// BenchmarkAppend stores messages of 128 bytes with 1,000 subjects in 1 or 50 streams. It commits
// after every flight messages.
func BenchmarkAppend(b *testing.B) {
	for _, flight := range []int{1, 64, 4000} {
		for _, streams := range []int{1, 50} {
			b.Run(fmt.Sprintf("flight=%d/streams=%d", flight, streams), func(b *testing.B) {
				s, closeStore := onDisk(b, b.TempDir())
				defer closeStore()
				var list []*Stream
				for i := range streams {
					list = append(list, s.Create(fmt.Sprint(i), Limits{}, nil))
				}
				subjects := make([][]byte, 1000)
				for i := range subjects {
					subjects[i] = fmt.Appendf(nil, "orders.%d", i)
				}
				payload := make([]byte, 128)
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					list[i%streams].Append(int64(i), subjects[i%1000], nil, payload)
					if i%flight == flight-1 {
						mustCommit(b, s)
					}
				}
				mustCommit(b, s)
			})
		}
	}
}

// BenchmarkNext reads a stream from its start.
func BenchmarkNext(b *testing.B) {
	s, closeStore := onDisk(b, b.TempDir())
	defer closeStore()
	st := s.Create("S", Limits{}, nil)
	payload := make([]byte, 128)
	for range 1_000_000 {
		st.Append(1, []byte("orders.new"), nil, payload)
	}
	mustCommit(b, s)
	at := uint64(0)
	b.ReportAllocs()
	for b.Loop() {
		_, found, next := st.Next(at, nil, Budget{})
		if at = next; !found {
			at = 0
		}
	}
}

// A store with ten million messages opens within a second, and only needs memory for the subjects.
func TestManyMessages(t *testing.T) {
	testenv.NeedAll(t)
	const subjects = 1000
	messages := testenv.Pick(0, 1_000_000, 10_000_000)
	dir := t.TempDir()
	s, closeStore := onDisk(t, dir)
	st := s.Create("S", Limits{}, nil)
	payload := make([]byte, 128)
	begun := time.Now()
	for i := range messages {
		st.Append(1, fmt.Appendf(nil, "orders.%d", i%subjects), nil, payload)
		if i%4000 == 0 {
			mustCommit(t, s)
		}
	}
	closeStore()
	t.Logf("stored %d messages/s", int(float64(messages)/time.Since(begun).Seconds()))
	s, st = nil, nil
	before := heap()
	begun = time.Now()
	s, closeStore = onDisk(t, dir)
	defer closeStore()
	if m, found := s.Streams()["S"].Get(uint64(messages)); !found || m.Seq != uint64(messages) {
		t.Error("the last message is missing")
	}
	took := time.Since(begun)
	held := heap() - before
	t.Logf("opened in %v with %d KiB of memory", took, held>>10)
	if held > 8<<20 {
		t.Errorf("the store uses %d bytes of memory", held)
	}
	runtime.KeepAlive(s)
	if testenv.Long() && took > time.Second { // otherwise, other tests run at the same time
		t.Errorf("opening the store took %v", took)
	}
}

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
