package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// likeGVisorEnv is set in a process that RunLikeGVisor has started.
const likeGVisorEnv = "VIGIL_TEST_LIKE_GVISOR"

// IsLikeGVisor reports whether RunLikeGVisor has started this process.
func IsLikeGVisor() bool { return os.Getenv(likeGVisorEnv) != "" }

// RunLikeGVisor runs some tests of this package again in another process, whose kernel answers as gVisor does.
func RunLikeGVisor(t *testing.T, tests ...string) {
	NeedAll(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^("+strings.Join(tests, "|")+")$", "-test.v")
	cmd.Env = append(os.Environ(), likeGVisorEnv+"=yes")
	output := MustGet[*os.File](t)(os.Create(filepath.Join(t.TempDir(), "output")))
	defer output.Close()
	cmd.Stdout = output
	cmd.Stderr = output
	// Until its exec, the child holds all sockets of this process open. So it starts while no other test runs.
	Must(t, cmd.Start())
	t.Parallel()
	err := cmd.Wait()
	out := MustGet[[]byte](t)(os.ReadFile(output.Name()))
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, name := range tests {
		if !strings.Contains(string(out), "=== RUN   "+name+"\n") {
			t.Errorf("%s has not run:\n%s", name, out)
		}
	}
}
