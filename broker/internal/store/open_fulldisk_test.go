package store

import (
	"errors"
	"syscall"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/errno"
	"vigil/internal/testsupport/testenv"
)

var errNoSpace = errors.New("no space left")

// quotaDisk has only the space of the files that are removed from it.
type quotaDisk struct {
	vfs.FS
	free int64
}

func (d *quotaDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.FS.Open(name, create)
	if err != nil {
		return nil, err
	}
	return quotaFile{f, d}, nil
}

func (d *quotaDisk) Remove(name string) error {
	data, _ := vfs.ReadFile(d.FS, name) // a directory frees nothing
	d.free += int64(len(data))
	return d.FS.Remove(name)
}

type quotaFile struct {
	vfs.File
	disk *quotaDisk
}

func (f quotaFile) WriteAt(p []byte, offset int64) (int, error) {
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	growth := max(0, offset+int64(len(p))-size)
	if growth > f.disk.free {
		return 0, errNoSpace
	}
	f.disk.free -= growth
	return f.File.WriteAt(p, offset)
}

// A kill after a compaction leaves a file that no stream uses. The replay of the journal needs its space.
func TestFailedOpenMakesSpaceForTheNext(t *testing.T) {
	files := vfs.Memory()
	st := sparseStream(t, files)
	for st.store.Urgent() {
		mustCommit(t, st.store)
	}
	for range 30 {
		st.Append(0, []byte("a"), nil, make([]byte, 50))
		mustCommit(t, st.store)
	}

	cfg := st.store.cfg
	cfg.FS = &quotaDisk{FS: files}
	_, err := Open(cfg)
	if !errors.Is(err, errNoSpace) {
		t.Fatalf("the first Open returned %v, want a full disk", err)
	}
	s, err := Open(cfg)
	testenv.Must(t, err)
	var read uint64
	for range s.streams["A"].messagesFrom(0) {
		read++
	}
	if read != st.messages {
		t.Errorf("read %d of %d messages", read, st.messages)
	}
}

func TestFullDiskHidesNoFailedRead(t *testing.T) {
	s := mustOpen(t, Config{FS: vfs.Memory()})
	st := s.Create("A", Limits{}, nil)
	st.setWriteErr(errNoSpace)
	st.setReadErr(syscall.EMFILE)
	if err := st.StoreErr(); !errno.IsExhausted(err) || !errors.Is(err, errNoSpace) {
		t.Errorf("the store's error is %v, want both causes", err)
	}
}

// After a rename, no later Open would report the file's messages, or skip their sequences.
func TestFailedOpenLeavesFilesWithLostMessages(t *testing.T) {
	files := vfs.Memory()
	st := sparseStream(t, files)
	unknown := st.file(st.nextFile + 1)
	testenv.Must(t, vfs.Replace(files, unknown, [][]byte{[]byte(version1)}))
	st.lostChanges = true
	st.setWriteErr(errNoSpace)

	testenv.Must(t, st.store.removeLeftovers(st))
	_, err := vfs.ReadFile(files, unknown)
	testenv.Must(t, err)
}
