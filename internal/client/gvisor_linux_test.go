package client

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

func init() {
	if os.Getenv(likeGVisorEnv) == "" {
		return
	}
	if err := fault.LikeGVisor(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// Without the kernel's TCP data, a dead peer is detected within the bound, and a slow one keeps its connection.
func TestLikeGVisor(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^(TestCausesOnRealSockets|TestUploadOnRealSockets)$", "-test.v")
	cmd.Env = append(os.Environ(), likeGVisorEnv+"=yes")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
