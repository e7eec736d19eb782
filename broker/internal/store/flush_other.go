//go:build !linux || arm

package store

// flush does nothing: package syscall cannot write a part of a file to the disk on this system.
func flush(File) error { return nil }
