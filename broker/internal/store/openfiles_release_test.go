package store

import (
	"fmt"
	"syscall"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/testenv"
)

// fewDescriptors is a disk that can open only free more files.
type fewDescriptors struct {
	*disk
	free int
}

func (d *fewDescriptors) Open(name string, create bool) (vfs.File, error) {
	if d.free == 0 {
		return nil, syscall.EMFILE
	}
	f, err := d.disk.Open(name, create)
	if err != nil {
		return nil, err
	}
	d.free--
	return descriptor{f, d}, nil
}

type descriptor struct {
	vfs.File
	disk *fewDescriptors
}

func (f descriptor) Close() error {
	f.disk.free++
	return f.File.Close()
}

func TestFilesForReadsGiveWay(t *testing.T) {
	d := &fewDescriptors{newDisk(nil), 100}
	s := mustOpen(t, small(d))
	for i := range 5 {
		st := s.Create(fmt.Sprint(i), Limits{}, nil)
		st.Append(0, []byte("a"), nil, make([]byte, s.cfg.ChunkSize))
		testenv.Must(t, s.cache.files.readAt(st, 0, make([]byte, 1), 0))
	}
	mustCommit(t, s)
	d.free = 0 // clients have taken the others
	s.streams["0"].Append(0, []byte("a"), nil, nil)
	s.wantsCheckpoint = true
	for s.Urgent() {
		mustCommit(t, s)
	}
	testenv.Must(t, s.Err())
	testenv.Must(t, s.cache.files.readAt(s.streams["0"], 0, make([]byte, 1), 0))
	if d.free != 5 {
		t.Errorf("%d descriptors are free, want 5", d.free)
	}
}
