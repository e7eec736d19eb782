//go:build unix

package fault

import (
	"io"
	"os"
	"syscall"
)

func terminate(p *os.Process, _ io.Writer) error { return p.Signal(syscall.SIGTERM) }

func thaw(p *os.Process) error { return p.Signal(syscall.SIGCONT) }
