package rig

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

// RequireEnv makes tests fail that would be skipped because there are no namespaces.
const RequireEnv = "VIGIL_REQUIRE_NAMESPACES"

// Main is the TestMain of a package that uses the rig. It runs the tests in their own network namespace, and fails if they
// leave goroutines, processes or descriptors.
func Main(m *testing.M) {
	Play()
	os.Exit(fault.RunIsolated(func() int { return run(m) }))
}

// Play runs a server or a client and exits, if a test has started this process for that. Main calls it. Call it earlier
// if TestMain has work that these processes must not repeat.
func Play() {
	testenv.Play(lab.Commands())
	cluster.Play()
	if name := os.Getenv(brokerEnv); name != "" {
		os.Exit(serve(name))
	}
	if url := os.Getenv(ClientEnv); url != "" {
		os.Exit(subscribe(url))
	}
}

func run(m *testing.M) int {
	testenv.SideBySide(testenv.Pick(40, 32, 16))
	before := descriptors()
	status := m.Run()
	commands.Remove()
	if status == 0 {
		if err := nothingLeft(before); err != nil {
			fmt.Fprintln(os.Stderr, "FAIL:", err)
			status = 1
		}
	}
	return status
}

// nothingLeft returns an error if goroutines, child processes or descriptors were left by the tests.
func nothingLeft(before map[string]int) error {
	err := testenv.FindLeaks(testenv.ObjectStoreLeak...)
	if left := children(os.Getpid()); len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("children left: %v", left))
	}
	// After a Close in a cut, a timer closes the guard's socket, and no goroutine shows that it is still open.
	var more map[string]int
	if !testenv.Poll(func() bool { more = increased(before, descriptors()); return len(more) == 0 }) {
		err = errors.Join(err, fmt.Errorf("descriptors left: %v", more))
	}
	return err
}

// NeedPackets skips the test if the kernel does not allow to drop packets.
func NeedPackets(t *testing.T) {
	t.Helper()
	err := fault.IsolationError()
	switch {
	case err == nil:
	case os.Getenv(RequireEnv) != "":
		t.Fatalf("%s is set, but: %v", RequireEnv, err)
	default:
		t.Skipf("UNSUPPORTED: %v", err)
	}
}

// UserEnv returns the environment without the variables of these tests, as in a user's shell.
func UserEnv() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "VIGIL_") && !strings.HasPrefix(e, "NATS_") {
			env = append(env, e)
		}
	}
	return append(env, testenv.NoDefaultStore)
}
