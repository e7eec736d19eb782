//go:build slow && !unix

package cli_test

import "syscall"

// stopSignals is empty: this system cannot send signals to processes.
var stopSignals []syscall.Signal
