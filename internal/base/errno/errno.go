// Package errno classifies the errors of the operating system. Code that is built for more than Linux compares error
// numbers only here: Windows has its own numbers, and never returns constants such as syscall.ECONNRESET.
package errno

import (
	"errors"
	"slices"
	"syscall"
)

// IsNoProcess reports whether a signal was sent to a process or a process group that has ended.
func IsNoProcess(err error) bool { return isOneOf(err, syscall.ESRCH) }

func isOneOf(err error, numbers ...syscall.Errno) bool {
	number, ok := errors.AsType[syscall.Errno](err)
	return ok && slices.Contains(numbers, number)
}
