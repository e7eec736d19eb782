package main

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestClearDirRemovesOnlyItsOwnFiles(t *testing.T) {
	for name, isOwn := range map[string]bool{
		"linux_amd64/doc.go":             true,
		"vigil_0.1.0_linux_amd64.tar.gz": true,
		"vigil-0.1.0-1.x86_64.rpm":       true,
		checksumsFile:                    true,
		checksumsFile + ".asc":           false,
		"vigil-notes.txt":                false,
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, name)
		if err := clearDir(dir); err != nil {
			t.Fatal(err)
		}
		if err := writeFile(file, nil); err != nil {
			t.Fatal(err)
		}
		err := clearDir(dir)
		_, statErr := os.Stat(file)
		if (err == nil) != isOwn || os.IsNotExist(statErr) != isOwn {
			t.Errorf("%s: clearDir: %v; the file: %v", name, err, statErr)
		}
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err != nil {
			t.Error(err)
		}
	}
}

func TestMakeReadable(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no umask")
	}
	for mode, want := range map[os.FileMode]os.FileMode{0o750: 0o755, 0o600: 0o644} {
		file := filepath.Join(t.TempDir(), "file")
		if err := errors.Join(os.WriteFile(file, nil, mode), filepath.Walk(filepath.Dir(file), makeReadable)); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(file); err != nil || info.Mode() != want {
			t.Errorf("the mode %v has not become %v: %v", mode, want, err)
		}
	}
}
