package store

import (
	"testing"

	"vigil/broker/internal/store/vfs"
)

// handleCounter counts the open files.
type handleCounter struct {
	vfs.FS
	open int
}

type countedHandle struct {
	vfs.File
	counter *handleCounter
}

func (c *handleCounter) Open(name string, create bool) (vfs.File, error) {
	f, err := c.FS.Open(name, create)
	if err != nil {
		return nil, err
	}
	c.open++
	return countedHandle{f, c}, nil
}

func (h countedHandle) Close() error {
	h.counter.open--
	return h.File.Close()
}

func TestReadFilesAreClosed(t *testing.T) {
	for name, end := range map[string]func(*Stream){
		"purge":  func(st *Stream) { st.DropBefore(st.NextSeq()) },
		"remove": func(st *Stream) { st.store.Remove(st) },
		"close":  func(st *Stream) { _ = st.store.Close() },
	} {
		fs := &handleCounter{FS: vfs.Memory()}
		st := mustOpen(t, Config{FS: fs, Volatile: true, ChunkSize: 200, SegmentSize: 400}).Create("A", Limits{}, nil)
		for range 1000 {
			st.Append(1, []byte("a"), nil, nil)
		}
		st.store.closeLastFile()
		forgetCache(st)
		for seq := range st.last {
			st.Get(seq)
		}
		before := fs.open
		end(st)
		if before != maxOpenFiles || fs.open != 0 {
			t.Errorf("%s: %d open files before, and %d after", name, before, fs.open)
		}
	}
}
