//go:build !linux || 386

package failover

// ReadTCP returns no data. That needs Linux, and on 32-bit x86 package syscall lacks the system call.
func ReadTCP(fd int) TCP { return TCP{} }
