//go:build unix

package messagecmd

import (
	"context"
	"os"
	"os/exec"
	"syscall"

	"vigil/internal/base/errno"
)

// shellCommand returns a shell that runs line in its own process group. Ctrl-C at a terminal sends SIGINT to all
// processes of our group, and the shell must be able to finish. When ctx is done, its whole
// group is killed.
func shellCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		if errno.IsNoProcess(err) {
			return os.ErrProcessDone
		}
		return err
	}
	return cmd
}
