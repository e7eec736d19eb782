package errno

import "syscall"

// These numbers have other meanings on Unix.
const (
	readOnly         syscall.Errno = 19   // ERROR_WRITE_PROTECT
	sharingViolation syscall.Errno = 32   // ERROR_SHARING_VIOLATION
	lockViolation    syscall.Errno = 33   // ERROR_LOCK_VIOLATION
	notEmpty         syscall.Errno = 145  // ERROR_DIR_NOT_EMPTY
	notDirectory     syscall.Errno = 267  // ERROR_DIRECTORY; syscall.ENOTDIR is ERROR_PATH_NOT_FOUND here
	deletePending    syscall.Errno = 303  // ERROR_DELETE_PENDING
	userMappedFile   syscall.Errno = 1224 // ERROR_USER_MAPPED_FILE
	linkLoop         syscall.Errno = 1921 // ERROR_CANT_RESOLVE_FILENAME
)

// otherExhausted has the errors that Windows returns in place of EMFILE, ENFILE and ENOMEM.
var otherExhausted = []syscall.Errno{
	4,    // ERROR_TOO_MANY_OPEN_FILES
	8,    // ERROR_NOT_ENOUGH_MEMORY
	14,   // ERROR_OUTOFMEMORY
	1450, // ERROR_NO_SYSTEM_RESOURCES
	1451, // ERROR_NONPAGED_SYSTEM_RESOURCES
	1452, // ERROR_PAGED_SYSTEM_RESOURCES
	1453, // ERROR_WORKING_SET_QUOTA
	1454, // ERROR_PAGEFILE_QUOTA
	1455, // ERROR_COMMITMENT_LIMIT
	1816, // ERROR_NOT_ENOUGH_QUOTA
}

// IsFileInUse reports whether an operation has failed because a program has opened, locked or mapped the file.
func IsFileInUse(err error) bool {
	return isOneOf(err, sharingViolation, lockViolation, deletePending, userMappedFile)
}
