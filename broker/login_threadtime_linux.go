package broker

import (
	"syscall"
	"time"
)

// threadTime returns the CPU time of the calling thread.
func threadTime() (time.Duration, error) {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_THREAD, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), err
}
