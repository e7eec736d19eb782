package vfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

// A file in memory returns the data that was written to it, at any offset.
func TestMemoryFile(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	content := rand.NewChaCha8([32]byte{})
	const span = 64 << 10
	var f memoryFile
	var want []byte
	for range 200 {
		p := make([]byte, r.IntN(3*span))
		_, _ = content.Read(p)
		at := r.IntN(len(want) + span)
		if _, err := f.WriteAt(p, int64(at)); err != nil {
			t.Fatal(err)
		}
		if len(p) > 0 {
			want = append(want, make([]byte, max(0, at+len(p)-len(want)))...)
			copy(want[at:], p)
		}
		got := make([]byte, len(want))
		if n, err := f.ReadAt(got, 0); n != len(want) || err != nil || !bytes.Equal(got, want) {
			t.Fatalf("read %d of %d bytes, %v; or wrong bytes", n, len(want), err)
		}
		if size, _ := f.Size(); size != int64(len(want)) {
			t.Fatalf("the size is %d, want %d", size, len(want))
		}
		if len(want) > 20*span {
			f, want = memoryFile{}, nil
		}
	}
	if n, err := f.ReadAt(make([]byte, 10), int64(len(want))-5); n != 5 && len(want) > 5 || err == nil {
		t.Errorf("at the end: %d, %v", n, err)
	}
}

// List looks only at its own directory, and a directory without files needs no memory.
func TestMemoryDirectories(t *testing.T) {
	m := Memory().(*memory)
	for _, name := range []string{"s/1/a", "s/1/b", "s/10/c", "s/1/below/d"} {
		if _, err := m.Open(name, true); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(m.Rename("s/10/c", "s/1/e"), m.Remove("s/1/a")); err != nil {
		t.Fatal(err)
	}
	names, _ := m.List("s/1")
	if slices.Sort(names); !slices.Equal(names, []string{"b", "e"}) || len(m.dirs) != 2 {
		t.Errorf("the directory has %v, and there are %d directories", names, len(m.dirs))
	}
}

// The blocks of a file need little more memory than its content, for any mix of short and long writes.
func TestMemoryFileWastesLittle(t *testing.T) {
	for _, sizes := range [][]int{{100}, {33 << 10}, {65 << 10}, {1<<20 + 1}, {32 << 10, 600 << 10}, {8, 40 << 10, 100 << 10}} {
		var f memoryFile
		p := make([]byte, slices.Max(sizes))
		for i := 0; f.size < 4<<20; i++ {
			_, _ = f.WriteAt(p[:sizes[i%len(sizes)]], f.size)
		}
		var capacity int64
		for _, b := range f.blocks {
			capacity += int64(cap(b.data))
		}
		if capacity > f.size+f.size/8 {
			t.Errorf("writes of %v bytes: %d bytes of memory for a file of %d", sizes, capacity, f.size)
		}
	}
}
