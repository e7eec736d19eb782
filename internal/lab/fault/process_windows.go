package fault

import (
	"errors"
	"os"
	"syscall"
)

// childAttributes returns the attributes of a child: it gets its own process group.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// errWindows is the reason why a signal cannot be sent.
var errWindows = errors.New("Windows has no such signal")

func (p *Process) terminate() error {
	_, err := p.lifeline.Write([]byte{0})
	return err
}

func freeze(*os.Process) error { return &UnsupportedError{"freezing a process", errWindows} }

func thaw(*os.Process) error { return &UnsupportedError{"thawing a process", errWindows} }
