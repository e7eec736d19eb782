//go:build slow

package takeback_test

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// unprivilegedCommand is the first argument of a process that runs execUnprivileged.
const unprivilegedCommand = "unprivileged"

// execUnprivileged replaces this process by the same program with other arguments, and without any capability.
// Capabilities belong to a thread. After the exec, all threads descend from the one that has dropped them.
func execUnprivileged(args []string) error {
	runtime.LockOSThread()
	// An exec gives root all capabilities of the bounding set again.
	for capability := uintptr(0); ; capability++ {
		err := unix.Prctl(unix.PR_CAPBSET_DROP, capability, 0, 0, 0)
		if errors.Is(err, unix.EINVAL) { // the kernel has no more
			break
		}
		if err != nil {
			return fmt.Errorf("drop capability %d: %w", capability, err)
		}
	}
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	return unix.Exec("/proc/self/exe", append([]string{os.Args[0]}, args...), os.Environ())
}

// checkNoCapability returns an error if this process has a capability, or can gain one.
func checkNoCapability() error {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return err
	}
	for _, set := range []string{"CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"} {
		if !strings.Contains(string(status), "\n"+set+":\t0000000000000000\n") {
			return fmt.Errorf("%s in /proc/self/status is not empty", set)
		}
	}
	return nil
}
