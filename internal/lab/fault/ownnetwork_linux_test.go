//go:build slow

package fault

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// ownNetworkEnv is set in a process that runs only one test, for ranInOwnNetwork.
const ownNetworkEnv = "FAULT_TEST_OWN_NETWORK"

// ranInOwnNetwork runs the test t in a new process with its own network namespace, parallel to other tests. The tests
// cannot share a process, because a process has one switch at a time. In that new process it returns false, and the
// caller continues with the test.
func ranInOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(ownNetworkEnv) != "" || IsolationError() != nil {
		return false
	}
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$",
		"-test.timeout="+flag.Lookup("test.timeout").Value.String())
	cmd.Env = slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, isolateEnv+"=") })
	cmd.Env = append(cmd.Env, ownNetworkEnv+"=1")
	out, err := cmd.CombinedOutput()
	log := "\n| " + strings.ReplaceAll(strings.TrimSpace(string(out)), "\n", "\n| ")
	switch {
	case err == nil && strings.Contains(log, "--- SKIP: "+t.Name()+" "):
		t.Skip(log)
	case err == nil && strings.Contains(log, "--- PASS: "+t.Name()+" "):
		t.Log(log)
	default:
		t.Errorf("%v%s", err, log)
	}
	return true
}
