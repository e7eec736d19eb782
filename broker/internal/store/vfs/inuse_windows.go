package vfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"vigil/internal/base/errno"
)

// CanBeInUse is true on systems where a [Directory] can return [ErrInUse].
const CanBeInUse = true

// markInUse adds ErrInUse to an error that another program has caused.
func markInUse(err error) error {
	if errno.IsFileInUse(err) || isCausedByPendingRemoval(err) {
		return fmt.Errorf("%w: %w", ErrInUse, err)
	}
	return err
}

// markUnlinkInUse is like markInUse, for a rename or a removal. There, Windows has the same error for an open file as
// for wrong permissions.
func markUnlinkInUse(err error) error {
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w, or its permissions are wrong: %w", ErrInUse, err)
	}
	return markInUse(err)
}

// isCausedByPendingRemoval reports whether a removed file is in the way. On some file systems, such a file keeps its
// name until all programs have closed it.
func isCausedByPendingRemoval(err error) bool {
	failed, ok := errors.AsType[*os.PathError](err)
	switch {
	case ok && errors.Is(err, os.ErrPermission):
		_, listErr := os.ReadDir(filepath.Dir(failed.Path))
		return listErr == nil && isBeingRemoved(failed.Path)
	case ok && errno.IsNotEmpty(err):
		entries, listErr := os.ReadDir(failed.Path)
		return listErr == nil && (len(entries) == 0 || isBeingRemoved(filepath.Join(failed.Path, entries[0].Name())))
	}
	return false
}

// isBeingRemoved is for a file in a directory that can be listed. That permission includes the attributes of the files,
// so Windows denies them only during a removal.
func isBeingRemoved(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, os.ErrPermission)
}

func (f systemFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	return n, markInUse(err)
}

func (f systemFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	return n, markInUse(err)
}

// openToRead needs no write access, which many programs deny to others while they read a file.
func (d *Directory) openToRead(name string) (File, error) {
	f, err := d.Open(name, false) // finds wrong permissions as early as on other systems
	if errors.Is(err, ErrInUse) {
		return d.open(name, os.O_RDONLY)
	}
	return f, err
}
