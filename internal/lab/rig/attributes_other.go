//go:build !linux

package rig

import (
	"os"
	"syscall"
)

// attributes has nothing to ask for elsewhere.
func attributes() *syscall.SysProcAttr { return nil }

// StopSignal is not known everywhere.
var StopSignal os.Signal
