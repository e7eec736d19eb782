package vfs

import (
	"os"
	"path/filepath"
	"testing"
)

// Remove and Rename shorten a large file after they have removed its name. A hard link keeps the whole file.
func TestUnlinkKeepsOtherNames(t *testing.T) {
	const size = 3 << 20
	path := t.TempDir()
	dir, err := Dir(path)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	for name, size := range map[string]int{"a": size, "b": size, "c": size, "new": 1} {
		if err := os.WriteFile(filepath.Join(path, name), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, err := range []error{
		os.Link(filepath.Join(path, "a"), filepath.Join(path, "a.link")), os.Link(filepath.Join(path, "b"), filepath.Join(path, "b.link")),
		dir.Remove("a"), dir.Rename("new", "b"), dir.Remove("c"),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]int{"a": 0, "a.link": size, "b": 1, "b.link": size, "c": 0} {
		if got, _ := os.ReadFile(filepath.Join(path, name)); len(got) != want {
			t.Errorf("%s has %d bytes, want %d", name, len(got), want)
		}
	}
}
