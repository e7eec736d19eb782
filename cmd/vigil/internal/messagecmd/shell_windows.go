package messagecmd

import (
	"context"
	"os/exec"
	"syscall"
)

// shellCommand returns a shell that runs line in its own process group, so that Ctrl-C does not interrupt it.
func shellCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "cmd")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		// Package exec would escape quotes with backslashes, which cmd.exe keeps. With /S, it removes only the outer quotes.
		CmdLine:       `cmd /S /C "` + line + `"`,
		CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP,
	}
	return cmd
}
