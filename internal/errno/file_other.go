//go:build !windows

package errno

import "syscall"

const (
	readOnly = syscall.EROFS
	notEmpty = syscall.ENOTEMPTY
)
