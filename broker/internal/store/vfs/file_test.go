package vfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"syscall"
	"testing"

	"vigil/internal/testenv"
)

// onEachFS runs a test in memory and in a directory. The file system has the empty directory "d".
func onEachFS(t *testing.T, test func(*testing.T, FS)) {
	dir, err := Dir(t.TempDir())
	testenv.Must(t, err)
	defer dir.Close()
	for name, fs := range map[string]FS{"memory": Memory(), "directory": dir} {
		testenv.Must(t, fs.Mkdir("d"))
		t.Run(name, func(t *testing.T) { test(t, fs) })
	}
}

// Nothing remains of a longer file, not even of one that an interrupted Replace has left.
func TestReplace(t *testing.T) {
	onEachFS(t, func(t *testing.T, fs FS) {
		long := bytes.Repeat([]byte("long"), 300<<10) // several pieces
		testenv.Must(t, Replace(fs, "d/a", [][]byte{long}))
		testenv.Must(t, SyncInPieces(fs, "d/a", 1))
		if got, err := ReadFile(fs, "d/a"); err != nil || !bytes.Equal(got, long) {
			t.Fatalf("read %d of %d bytes, %v; or wrong bytes", len(got), len(long), err)
		}
		testenv.Must(t, Replace(fs, "d/a.new", [][]byte{long}))
		testenv.Must(t, Replace(fs, "d/a", [][]byte{[]byte("one "), nil, []byte("two")}))
		if got, err := ReadFile(fs, "d/a"); err != nil || string(got) != "one two" {
			t.Errorf("read %.20q, %v", got, err)
		}
		if names, err := fs.List("d"); err != nil || !slices.Equal(names, []string{"a"}) {
			t.Errorf("the directory has %v, %v", names, err)
		}
	})
}

// refusingFS cannot open files.
type refusingFS struct{ FS }

func (refusingFS) Open(string, bool) (File, error) { return nil, syscall.EMFILE }

// A store treats a missing or short file as damaged, but not one that it cannot open.
func TestErrorsOfReads(t *testing.T) {
	onEachFS(t, func(t *testing.T, fs FS) {
		testenv.Must(t, Replace(fs, "d/a", [][]byte{[]byte("abc")}))
		for _, c := range []struct {
			fs          FS
			name        string
			want        error
			isOpenError bool
		}{
			{fs, "d/missing", os.ErrNotExist, false},
			{fs, "d/a", io.EOF, false},
			{refusingFS{fs}, "d/a", syscall.EMFILE, true},
		} {
			err := ReadAt(c.fs, c.name, make([]byte, 3), 1)
			if !errors.Is(err, c.want) || errors.As(err, new(OpenError)) != c.isOpenError {
				t.Errorf("%s: got %#v, want %v; as an OpenError: %v", c.name, err, c.want, c.isOpenError)
			}
		}
	})
}
