package errno

import "syscall"

// IsExhausted reports whether the process or the system has no more descriptors or memory.
// The constants of package syscall count on Windows, too, because simulated file systems return them.
func IsExhausted(err error) bool {
	return isOneOf(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM) || isOneOf(err, otherExhausted...)
}

// IsReadOnly reports whether a whole file system is read-only.
func IsReadOnly(err error) bool { return isOneOf(err, readOnly) }

// IsWrongFileType reports whether a path has a directory in the place of a file, the reverse, or a loop of links.
// Windows has one error for a missing directory and for a path that leads through a file. That error does not count.
func IsWrongFileType(err error) bool { return isOneOf(err, syscall.EISDIR, notDirectory, linkLoop) }

// IsOutOfDescriptors reports whether the process or the system has too many open files.
func IsOutOfDescriptors(err error) bool { return isOneOf(err, syscall.EMFILE, syscall.ENFILE) }

// IsNotEmpty reports whether a directory cannot be removed because it has files.
func IsNotEmpty(err error) bool { return isOneOf(err, notEmpty) }
