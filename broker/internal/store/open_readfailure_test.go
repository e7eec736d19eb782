package store

import (
	"syscall"
	"testing"

	"vigil/broker/internal/store/vfs"
	"vigil/internal/base/errno"
	"vigil/internal/testenv"
)

// unlistableFS cannot list one directory. It records the files that are opened for writing after that failure.
type unlistableFS struct {
	vfs.FS
	dir       string
	hasFailed bool
	written   []string
}

func (f *unlistableFS) List(dir string) ([]string, error) {
	if dir == f.dir {
		f.hasFailed = true
		return nil, syscall.EMFILE
	}
	return f.FS.List(dir)
}

func (f *unlistableFS) Open(name string, create bool) (vfs.File, error) {
	if f.hasFailed && create {
		f.written = append(f.written, name)
	}
	return f.FS.Open(name, create)
}

// Without the list of a stream's files, Open could overwrite the only copy of a large message.
func TestOpenWritesNothingAfterAFailedRead(t *testing.T) {
	files := vfs.Memory()
	s, err := Open(Config{FS: files})
	testenv.Must(t, err)
	defer s.Close()
	st := s.Create("S", Limits{}, nil)
	st.Append(1, []byte("small"), nil, nil)
	st.Append(2, []byte("large"), nil, make([]byte, 2*defaultChunkSize))
	testenv.Must(t, s.Take().Commit())

	failing := &unlistableFS{FS: files, dir: st.dir()}
	_, err = Open(Config{FS: failing})
	if !errno.IsExhausted(err) || len(failing.written) > 0 {
		t.Errorf("Open returned %v and wrote to %q, want EMFILE and no writes", err, failing.written)
	}
}
