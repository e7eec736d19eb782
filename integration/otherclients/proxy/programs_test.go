//go:build slow

package proxy_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

// programDir has the client programs that the tests have built.
var programDir string

// library is a NATS client.
type library struct {
	name string
	// program returns the command without the program's arguments.
	program func() (fault.Command, error)
	// requireEnv is an environment variable. If it is set, a library that is not installed fails the test.
	requireEnv string
	// needsSecondAddress is set if the library waits 2 s before it reconnects to the same address.
	needsSecondAddress bool
}

var libraries = []library{
	{name: "js", program: sync.OnceValues(installJS), requireEnv: "VIGIL_REQUIRE_NODE"},
	{name: "c", program: sync.OnceValues(buildC), requireEnv: "VIGIL_REQUIRE_NATS_C", needsSecondAddress: true},
	{name: "go", program: func() (fault.Command, error) { return fault.Command{Args: []string{"client"}}, nil }, needsSecondAddress: true},
}

// installedLibraries returns the libraries that this machine can run. Each other one is a skipped subtest.
func installedLibraries(t *testing.T) (installed []library) {
	t.Helper()
	for _, l := range libraries {
		_, err := l.program()
		if errors.Is(err, errors.ErrUnsupported) && os.Getenv(l.requireEnv) == "" {
			t.Run(l.name, func(t *testing.T) { t.Skipf("UNSUPPORTED: %v", err) })
			continue
		}
		testenv.Must(t, err)
		installed = append(installed, l)
	}
	return installed
}

func installJS() (fault.Command, error) {
	modules, err := natsjs.Install(context.Background())
	if err != nil {
		return fault.Command{}, err
	}
	text, err := os.ReadFile("testdata/client.mjs")
	path := filepath.Join(programDir, "client.mjs")
	return fault.Command{Path: natsjs.Node, Args: []string{path}}, errors.Join(err, os.WriteFile(path, text, 0o600),
		os.Symlink(filepath.Join(modules, "node_modules"), filepath.Join(programDir, "node_modules")))
}

func buildC() (fault.Command, error) {
	if run("cc", "-E", "-include", "nats/nats.h", "-x", "c", "-o", os.DevNull, os.DevNull) != nil {
		return fault.Command{}, fmt.Errorf("the C client needs a compiler and nats.c (Debian: gcc, libnats-dev): %w", errors.ErrUnsupported)
	}
	path := filepath.Join(programDir, "client")
	return fault.Command{Path: path}, run("cc", "-Wall", "-pthread", "-o", path, "testdata/client.c", "-lnats")
}

// buildPrograms builds all programs side by side. The clients' errors are kept for their next use.
func buildPrograms(t *testing.T) {
	var building sync.WaitGroup
	defer building.Wait()
	for _, l := range libraries {
		building.Go(func() { _, _ = l.program() })
	}
	commands.Path(t, "vigil")
}

func run(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return nil
}

// start starts a process, and waits for its first line. The process ends with the test.
func start(t testing.TB, c fault.Command) *fault.Process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	p, err := fault.StartProcess(ctx, c)
	testenv.Must(t, err)
	t.Cleanup(p.Kill)
	return p
}
