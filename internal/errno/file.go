package errno

import "syscall"

// IsExhausted reports whether the process or the system has no more descriptors or memory.
func IsExhausted(err error) bool { return isOneOf(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM) }

// IsReadOnly reports whether a whole file system is read-only.
func IsReadOnly(err error) bool { return isOneOf(err, readOnly) }

// IsWrongFileType reports whether a path has a directory in the place of a file, the reverse, or a loop of links.
func IsWrongFileType(err error) bool {
	return isOneOf(err, syscall.EISDIR, syscall.ENOTDIR, syscall.ELOOP)
}

// IsNotEmpty reports whether a directory cannot be removed because it has files.
func IsNotEmpty(err error) bool { return isOneOf(err, notEmpty) }
