//go:build !arm

package store

import "syscall"

// flushPiece is the number of bytes that flush passes to the disk at a time.
const flushPiece = 512 << 10

// flush writes a file's data to the disk, piece by piece, so that the next Sync has little to do.
// Sync alone would queue the whole file at the disk, and the sync of a commit would wait for all of
// it.
func flush(file File) error {
	f, ok := file.(systemFile)
	if !ok {
		return nil
	}
	const writeAndWait = 1 | 2 | 4 // SYNC_FILE_RANGE_WAIT_BEFORE, _WRITE and _WAIT_AFTER
	size, err := f.Size()
	for offset := int64(0); offset < size && err == nil; offset += flushPiece {
		err = syscall.SyncFileRange(int(f.Fd()), offset, flushPiece, writeAndWait)
	}
	switch err {
	case syscall.ENOSYS, syscall.EPERM, syscall.EOPNOTSUPP, syscall.EINVAL, syscall.EINTR: // Sync does the work
		return nil
	}
	return err // Linux reports a failed write only once, so Sync would succeed
}
