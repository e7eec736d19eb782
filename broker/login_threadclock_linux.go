package broker

import (
	"syscall"
	"time"
	"unsafe"
)

// newThreadClock returns a clock for the calling thread.
func newThreadClock() (cpuClock, error) {
	const threadCPUTime = 6 // the low bits of the clock ID, as from pthread_getcpuclockid
	id := ^syscall.Gettid()<<3 | threadCPUTime
	start, err := readClock(id)
	return func() time.Duration {
		now, _ := readClock(id) // it fails only if it has failed at the start
		return now - start
	}, err
}

func readClock(id int) (time.Duration, error) {
	var t syscall.Timespec
	if _, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		return 0, errno
	}
	return time.Duration(t.Nano()), nil
}
