//go:build !windows

package errno

import "syscall"

const (
	readOnly     = syscall.EROFS
	notEmpty     = syscall.ENOTEMPTY
	notDirectory = syscall.ENOTDIR
	linkLoop     = syscall.ELOOP
)

// otherExhausted is empty: Unix has only the numbers that IsExhausted names.
var otherExhausted []syscall.Errno
