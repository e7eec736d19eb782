//go:build slow

package lab

import (
	"os"
	"path/filepath"
	"testing"

	"vigil/internal/testsupport/testenv"
)

// The directory of a killed lab is removed, and no other one.
func TestScratch(t *testing.T) {
	if _, err := os.Stat("/proc/self"); err != nil {
		t.Skip("no /proc to see who lives")
	}
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	dead, alive, other := filepath.Join(tmp, "vigil-lab-999999999-7"), filepath.Join(tmp, "vigil-lab-1-7"), filepath.Join(tmp, "vigil-lab-notes")
	for _, dir := range []string{dead, alive, other} {
		if err := os.MkdirAll(filepath.Join(dir, "jetstream"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	dir, err := NewScratch()
	if err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]bool{dir: true, dead: false, alive: true, other: true} {
		if _, err := os.Stat(dir); (err == nil) != want {
			t.Errorf("%s is there: %v, want %v", dir, err == nil, want)
		}
	}
}

func TestTrialKeepsItsFilesWhenAnotherEnds(t *testing.T) {
	running := testenv.MustGet[string](t)(NewScratch())
	defer os.RemoveAll(running)
	ended := testenv.MustGet[string](t)(NewScratch())
	testenv.Must(t, os.RemoveAll(ended))
	if _, err := os.Stat(running); err != nil {
		t.Error(err)
	}
}
