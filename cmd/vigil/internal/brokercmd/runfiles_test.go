package brokercmd

import (
	"os"
	"path/filepath"
	"testing"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func wantEmpty(t *testing.T, dir string) {
	t.Helper()
	left, err := os.ReadDir(dir)
	if err != nil || len(left) > 0 {
		t.Errorf("files left in the directory: %v (error %v)", left, err)
	}
}

// If the second file cannot be written, the first is removed. A file that another process has
// replaced stays.
func TestRunFiles(t *testing.T) {
	dir := t.TempDir()
	pid := filepath.Join(dir, "pid")
	files := runFiles{pid: pid, ports: filepath.Join(dir, "missing")}
	if err := files.write(portsFile{}); err == nil {
		t.Error("no error for a directory that does not exist")
	}
	wantEmpty(t, dir)
	files = runFiles{pid: pid}
	if err := files.write(portsFile{}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(pid, []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := files.remove(); err != nil || read(t, pid) != "1" {
		t.Errorf("another's file: error %v", err)
	}
}
