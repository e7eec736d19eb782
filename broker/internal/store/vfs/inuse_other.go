//go:build !windows

package vfs

// CanBeInUse is true on systems where a [Directory] can return [ErrInUse].
const CanBeInUse = false

func markInUse(err error) error       { return err }
func markUnlinkInUse(err error) error { return err }
