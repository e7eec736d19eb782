//go:build !windows

package sockerr

import "syscall"

var (
	reset       = []syscall.Errno{syscall.ECONNRESET, syscall.EPIPE, syscall.ECONNABORTED}
	refused     = []syscall.Errno{syscall.ECONNREFUSED}
	unreachable = []syscall.Errno{syscall.EHOSTUNREACH}
	inUse       = []syscall.Errno{syscall.EADDRINUSE}
)
