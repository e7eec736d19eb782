package store

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"vigil/broker/internal/store/vfs"
)

// With ReclaimAtOnce, the files of purged messages are gone when the commit returns. This includes
// files that became unused before a restart.
func TestReclaim(t *testing.T) {
	dir, err := vfs.Dir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	cfg := Config{FS: dir, SegmentSize: 100_000}
	var s *Store
	open := func() {
		t.Helper()
		if s, err = Open(cfg); err != nil {
			t.Fatal(err)
		}
	}
	commit := func() {
		t.Helper()
		if b := s.Take(); b == nil {
			t.Fatal("there is nothing to commit")
		} else if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	// files returns the number of segment files.
	files := func() int {
		names, err := dir.List("streams/1")
		if err != nil {
			t.Fatal(err)
		}
		return len(slices.DeleteFunc(names, func(name string) bool { return slices.Contains(stateCopies, name) }))
	}
	fill := func() {
		for range 50 {
			s.Streams()["S"].Append(1, []byte("s"), nil, make([]byte, 20_000))
		}
		commit()
	}
	open()
	s.Create("S", Limits{}, nil)
	fill()
	if n := files(); n < 5 {
		t.Fatalf("%d files", n)
	}
	s.ReclaimAtOnce(true)
	s.Streams()["S"].DropBefore(1 << 40)
	commit()
	if n := files(); n != 0 {
		t.Errorf("%d files are left", n)
	}
	s.ReclaimAtOnce(false)
	fill()
	s.Streams()["S"].DropBefore(1 << 40)
	commit()
	if n := files(); n < 5 {
		t.Errorf("%d files", n)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	open()
	for s.ReclaimAtOnce(true); s.Urgent(); {
		commit()
	}
	if n := files(); n != 0 {
		t.Errorf("after a restart %d files are left", n)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// fullDisk is a file system on which no file can grow until one is removed.
type fullDisk struct {
	vfs.FS
	full bool
}

type fullDiskFile struct {
	vfs.File
	disk *fullDisk
}

func (d *fullDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.FS.Open(name, create)
	return fullDiskFile{f, d}, err
}

func (d *fullDisk) Remove(name string) error {
	err := d.FS.Remove(name)
	d.full = d.full && err != nil
	return err
}

func (f fullDiskFile) WriteAt(p []byte, off int64) (int, error) {
	if size, err := f.Size(); f.disk.full && (err != nil || off+int64(len(p)) > size) {
		return 0, errors.New("no space left on device")
	}
	return f.File.WriteAt(p, off)
}

// Messages can be purged from a disk without any free space, at every length of the journal.
func TestReclaimWithoutSpace(t *testing.T) {
	for stored := 30; stored < 50; stored++ {
		disk := &fullDisk{FS: newDisk(rand.New(rand.NewPCG(1, 11)))}
		s := mustOpen(t, Config{FS: disk, SegmentSize: 10_000, JournalSize: 10_000, Background: func(f func()) { f() }})
		st := s.Create("S", Limits{}, nil)
		for range stored {
			st.Append(1, []byte("s"), nil, make([]byte, 1000))
			mustCommit(t, s)
		}
		disk.full = true
		s.ReclaimAtOnce(true)
		st.DropBefore(1 << 40)
		mustCommit(t, s)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
