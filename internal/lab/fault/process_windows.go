package fault

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// childAttributes returns the attributes of a child: it gets its own process group.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// errWindows is the reason why a signal cannot be sent.
var errWindows = errors.New("Windows has no such signal")

func terminate(_ *os.Process, lifeline io.Writer) error {
	_, err := lifeline.Write([]byte{0})
	return err
}

func freeze(*os.Process) error { return &UnsupportedError{"freezing a process", errWindows} }

func thaw(*os.Process) error { return &UnsupportedError{"thawing a process", errWindows} }
