package vfs

import (
	"os"
	"path/filepath"
	"syscall"

	"vigil/internal/base/errno"
)

// unlinkPiece is the number of bytes that unlinkInPieces frees at a time.
const unlinkPiece = 1 << 20

// unlinkInPieces calls unlink, which must remove or replace the file at path. It then frees the file's space piece
// by piece. Otherwise the file system discards all blocks at once, and the sync of a commit waits for that.
func unlinkInPieces(path string, unlink func() error) error {
	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return unlink()
	}
	defer f.Close() // frees the rest, also after an error below
	if err := unlink(); err != nil {
		return err
	}
	var stat syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &stat) != nil || stat.Size <= unlinkPiece || stat.Nlink > 0 { // another name may be a backup
		return nil
	}
	// Without this sync, a power loss could bring the name back, with a shorter file.
	if err := syncDir(filepath.Dir(path)); errno.IsOutOfDescriptors(err) {
		return nil
	} else if err != nil {
		return err
	}
	for size := stat.Size - unlinkPiece; size > 0; size -= unlinkPiece {
		if err := f.Truncate(size); err != nil {
			break
		}
	}
	return nil
}
