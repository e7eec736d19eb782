package api

import (
	"errors"
	"syscall"
)

// StoreFailed returns the error for publishers. It has only the system's error from cause, because the rest can
// have paths, also those of other accounts.
func StoreFailed(cause error) *Error {
	if errno, ok := errors.AsType[syscall.Errno](cause); ok {
		return Errorf(503, 10077, "the store has failed: %v", errno)
	}
	return Errorf(503, 10077, "the store has failed")
}
