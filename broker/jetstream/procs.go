package jetstream

import (
	"os"
	"runtime"
)

// minProcs is enough for the engine and two goroutines in system calls: one waits for clients, and one for the disk.
// The Go scheduler may notice only after 20 ms that such a goroutine blocks. Until then, no other one gets its place.
const minProcs = 3

// RaiseMaxProcs raises GOMAXPROCS to 3, unless it is higher or the environment sets it. On a machine with one or two
// CPUs, long work in a stream then delays other streams less. Call it before broker.Start, in a program that does little
// besides running the broker.
func RaiseMaxProcs() {
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) < minProcs {
		runtime.GOMAXPROCS(minProcs)
	}
}
