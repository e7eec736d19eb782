package messagecmd

import (
	"os/exec"
	"syscall"
)

// ownProcessGroup starts cmd in its own process group, so that Ctrl-C does not interrupt it.
func ownProcessGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
