// Package commands builds the programs vigil and vigil-lab for tests.
package commands

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	// The programs are built offline. This import makes sure that their modules are in the cache.
	_ "vigil/internal/cli"
	"vigil/internal/testenv"
)

var dir = sync.OnceValues(func() (string, error) { return os.MkdirTemp("", "vigil-commands-") })

var builds = map[string]func() (string, error){
	"vigil":     sync.OnceValues(func() (string, error) { return build("vigil") }),
	"vigil-lab": sync.OnceValues(func() (string, error) { return build("vigil-lab") }),
}

// Path returns the path of "vigil" or "vigil-lab". The first call for a name builds the program, which takes seconds.
// Goroutines may call Path at the same time.
func Path(t testing.TB, name string) string {
	t.Helper()
	return testenv.MustGet[string](t)(builds[name]())
}

// Remove removes the programs. Call it in TestMain, after the tests.
func Remove() {
	if path, err := dir(); err == nil {
		_ = os.RemoveAll(path) // at worst, temporary files remain
	}
}

func build(name string) (string, error) {
	path, err := dir()
	if err != nil {
		return "", err
	}
	// Without version control information: that needs git, and git needs a home directory. Without debug
	// information: the linker then needs half the time.
	cmd := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", path, "vigil/cmd/"+name)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("commands: build %s: %w\n%s", name, err, out)
	}
	return filepath.Join(path, name), nil
}
