//go:build slow

package main

import (
	"os"
	"path/filepath"
	"testing"

	"vigil/internal/testenv"
)

func TestCheckFilesKeepsALinkToANewReport(t *testing.T) {
	dir := t.TempDir()
	link := filepath.Join(dir, "latest.csv")
	if err := os.Symlink("today.csv", link); err != nil {
		t.Skipf("no symbolic links: %v", err)
	}
	testenv.Must(t, checkFiles(link))
	left, err := os.ReadDir(dir)
	if len(left) != 1 || left[0].Name() != "latest.csv" {
		t.Errorf("files %v (error %v), want only the link", left, err)
	}
}
