package main

import (
	"os"
	"path/filepath"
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
