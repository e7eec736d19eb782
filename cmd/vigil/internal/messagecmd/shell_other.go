//go:build !unix && !windows

package messagecmd

import (
	"context"
	"os/exec"
)

// shellCommand returns a shell that runs line. This system has no process groups.
func shellCommand(ctx context.Context, line string) *exec.Cmd {
	return exec.CommandContext(ctx, "/bin/sh", "-c", line)
}
