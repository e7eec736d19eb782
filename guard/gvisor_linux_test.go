package guard_test

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// likeGVisorEnv makes the tests run on a kernel that answers as gVisor does.
const likeGVisorEnv = "VIGIL_TEST_LIKE_GVISOR"

func init() {
	if os.Getenv(likeGVisorEnv) == "" {
		return
	}
	if err := fault.LikeGVisor(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// Without the kernel's TCP data, a dead server is detected in time, and a slow one keeps its connections.
func TestLikeGVisor(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^(TestServerVanishesWhilePublishing|TestServerVanishesAfterReconnect|TestSlowUpload)$", "-test.v")
	cmd.Env = append(os.Environ(), likeGVisorEnv+"=yes")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
