package errno

import "syscall"

// These numbers have other meanings on Unix.
const (
	readOnly         syscall.Errno = 19   // ERROR_WRITE_PROTECT
	sharingViolation syscall.Errno = 32   // ERROR_SHARING_VIOLATION
	lockViolation    syscall.Errno = 33   // ERROR_LOCK_VIOLATION
	notEmpty         syscall.Errno = 145  // ERROR_DIR_NOT_EMPTY
	deletePending    syscall.Errno = 303  // ERROR_DELETE_PENDING
	userMappedFile   syscall.Errno = 1224 // ERROR_USER_MAPPED_FILE
)

// IsFileInUse reports whether an operation has failed because a program has opened, locked or mapped the file.
func IsFileInUse(err error) bool {
	return isOneOf(err, sharingViolation, lockViolation, deletePending, userMappedFile)
}
