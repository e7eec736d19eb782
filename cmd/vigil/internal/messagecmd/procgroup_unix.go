//go:build unix

package messagecmd

import (
	"os"
	"os/exec"
	"syscall"

	"vigil/internal/errno"
)

// ownProcessGroup starts cmd in its own process group. Ctrl-C at a terminal sends SIGINT to all
// processes of our group, and cmd must be able to finish. When the context of cmd is done, its whole
// group is killed.
func ownProcessGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		err := syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		if errno.IsNoProcess(err) {
			return os.ErrProcessDone
		}
		return err
	}
}
