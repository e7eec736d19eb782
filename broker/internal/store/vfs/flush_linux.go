package vfs

import (
	"os"
	"syscall"
	"unsafe"
)

// syncPiece is the number of bytes that flush syncs at a time. The sync of a commit may have to wait for them.
const syncPiece = 512 << 10

// flush syncs a file piece by piece, from an offset on, so that the next Sync has little to do. Sync alone would queue
// the whole file at the disk, and the sync of a commit would wait for all of it.
//
// Only msync syncs a part of a file. sync_file_range would leave the pieces in the disk's cache, which the next commit
// would then have to flush.
func flush(file File, from int64) error {
	f, ok := file.(systemFile)
	if !ok {
		return nil
	}
	size, err := f.Size()
	for offset := from - from%syncPiece; offset+syncPiece < size && err == nil; offset += syncPiece {
		piece, mapErr := syscall.Mmap(int(f.Fd()), offset, syncPiece, syscall.PROT_READ, syscall.MAP_SHARED)
		if mapErr != nil { // Sync does the work
			break
		}
		// The caller must get this error: Linux reports a failed write only once, so Sync would succeed.
		if _, _, errno := syscall.Syscall(syscall.SYS_MSYNC, uintptr(unsafe.Pointer(&piece[0])), syncPiece, syscall.MS_SYNC); errno != 0 {
			err = os.NewSyscallError("msync", errno)
		}
		_ = syscall.Munmap(piece) // cannot fail for a mapped piece
	}
	return err
}
