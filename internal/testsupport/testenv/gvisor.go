package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// likeGVisorEnv is set in a process that RunLikeGVisor has started.
const likeGVisorEnv = "VIGIL_TEST_LIKE_GVISOR"

// IsLikeGVisor reports whether RunLikeGVisor has started this process.
func IsLikeGVisor() bool { return os.Getenv(likeGVisorEnv) != "" }

// InitLikeGVisor calls imitate if RunLikeGVisor has started this process. imitate makes the kernel answer as gVisor does.
// Call InitLikeGVisor before the tests begin.
func InitLikeGVisor(imitate func() error) {
	if !IsLikeGVisor() {
		return
	}
	if err := imitate(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// RunLikeGVisor runs some tests of this package again in another process, whose kernel answers as gVisor does.
func RunLikeGVisor(t *testing.T, tests ...string) {
	NeedAll(t)
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^("+strings.Join(tests, "|")+")$", "-test.v")
	cmd.Env = append(os.Environ(), likeGVisorEnv+"=yes")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, name := range tests {
		if !strings.Contains(string(out), "=== RUN   "+name+"\n") {
			t.Errorf("%s has not run:\n%s", name, out)
		}
	}
}
