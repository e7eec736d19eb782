//go:build !linux

package bench

import "runtime"

// DiskFileSystem returns a text in place of the file system's name, which is not known on these systems.
func DiskFileSystem(string) (name string, err error) { return "a file system of " + runtime.GOOS, nil }
