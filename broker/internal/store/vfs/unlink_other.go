//go:build !linux

package vfs

// unlinkInPieces only calls unlink on this system.
func unlinkInPieces(_ string, unlink func() error) error { return unlink() }
