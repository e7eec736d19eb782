//go:build unix

package fault

import (
	"os"
	"syscall"
)

func (p *Process) terminate() error { return p.cmd.Process.Signal(syscall.SIGTERM) }

func thaw(p *os.Process) error { return p.Signal(syscall.SIGCONT) }
