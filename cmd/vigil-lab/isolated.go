package main

import (
	"os"

	"vigil/internal/lab/fault"
	"vigil/internal/programs/cli"
)

// runIsolated runs f in a new network namespace, if the kernel allows it. Only a new process can have one. So the first
// call starts this program again, waits for it, and exits with its status. In the new process, the call runs f. If the
// kernel does not allow it, runIsolated runs f in this process.
func runIsolated(f func() error) error {
	var err error
	status := fault.RunIsolated(func() int {
		err = f()
		return cli.OK
	})
	if err == nil && status != cli.OK { // f ran in the new process, and failed there
		os.Exit(status)
	}
	return err
}
