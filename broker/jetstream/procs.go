package jetstream

import (
	"os"
	"runtime"
)

// minProcs is enough for the engine and two goroutines in system calls: one waits for clients, and one for the disk.
// The Go scheduler may notice only after 20 ms that such a goroutine blocks. Until then, no other one gets its place.
const minProcs = 3

// RaiseMaxProcs raises GOMAXPROCS to 3 on a machine with one or two CPUs, unless the environment sets it. Long work in a
// stream then delays other streams less. Call it in a program that does little besides running the broker.
//
// It does nothing in a container with a CPU quota on a larger machine: more threads would reach the quota sooner.
func RaiseMaxProcs() {
	if os.Getenv("GOMAXPROCS") == "" && runtime.NumCPU() < minProcs && runtime.GOMAXPROCS(0) < minProcs {
		runtime.GOMAXPROCS(minProcs)
	}
}
