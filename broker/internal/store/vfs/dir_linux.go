package vfs

import (
	"os"
	"syscall"
)

// syncData syncs the file's data and length. Unlike f.Sync, it does not sync the modification time,
// which would cost another write.
func syncData(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); err != syscall.EINTR {
			return err
		}
	}
}
