//go:build !linux

package vfs

// flush does nothing on this system: Sync writes the whole file at once.
func flush(File, int64) error { return nil }
