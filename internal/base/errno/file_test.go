package errno

import (
	"os"
	"path/filepath"
	"testing"
)

// The errors come from real files of this system.
func TestRealFiles(t *testing.T) {
	dir := t.TempDir()
	err := os.WriteFile(filepath.Join(dir, "missing", "file"), nil, 0o600)
	if err == nil || IsWrongFileType(err) || IsExhausted(err) {
		t.Errorf("a missing directory: %v", err)
	}
	err = os.WriteFile(dir, nil, 0o600)
	if !IsWrongFileType(err) || IsExhausted(err) {
		t.Errorf("a directory in the place of a file: %v", err)
	}
}
