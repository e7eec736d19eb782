package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"vigil/internal/cli"
	"vigil/internal/lab/fault"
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
	return withRemedy(err, runtime.GOOS)
}

// withRemedy adds advice to an error that means that this machine cannot simulate a fault. system is a value of GOOS.
func withRemedy(err error, system string) error {
	if _, isUnsupported := errors.AsType[*fault.UnsupportedError](err); !isUnsupported {
		return err
	}
	remedy := "run it on Linux, such as in a virtual machine"
	if system == "linux" {
		remedy = "run it as root; a container also needs 'docker run --privileged'"
	}
	return fmt.Errorf("%w; %s; 'vigil-lab' and 'vigil-lab app' work here as they are", err, remedy)
}
