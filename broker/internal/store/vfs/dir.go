package vfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// lockName is the empty file that a process locks while it uses a [Directory].
const lockName = "lock"

// Dir returns a directory of the operating system as a file system. It creates the directory if it
// does not exist. No other process can use the directory until Close.
func Dir(path string) (*Directory, error) {
	if err := makeDir(path); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	lock, err := lockFile(filepath.Join(path, lockName))
	if err != nil {
		return nil, fmt.Errorf("store: cannot lock %s, which another broker may be using: %w", path, err)
	}
	return &Directory{path, lock}, nil
}

// makeDir creates a directory and its parents, and syncs them.
func makeDir(path string) error {
	var parents []string // parents of directories that do not exist yet: they must be synced
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			break
		}
		parents = append(parents, filepath.Dir(dir))
	}
	err := os.MkdirAll(path, 0o700)
	for _, dir := range parents {
		if err == nil {
			err = syncDir(dir)
		}
	}
	return err
}

// Directory is an [FS] in a directory of the operating system.
type Directory struct {
	path string
	lock *os.File
}

// Close unlocks the directory for other processes.
func (d *Directory) Close() error { return unlockFile(d.lock) }

func (d *Directory) pathOf(name string) string {
	return filepath.Join(d.path, filepath.FromSlash(name))
}

// Open implements [FS].
func (d *Directory) Open(name string, create bool) (File, error) {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE
	}
	return d.open(name, flags)
}

func (d *Directory) open(name string, flags int) (File, error) {
	f, err := os.OpenFile(d.pathOf(name), flags, 0o600)
	if err != nil {
		return nil, markInUse(err)
	}
	return systemFile{f}, nil
}

// Rename implements [FS].
func (d *Directory) Rename(from, to string) error {
	err := unlinkInPieces(d.pathOf(to), func() error { return os.Rename(d.pathOf(from), d.pathOf(to)) })
	return markUnlinkInUse(err)
}

// Remove implements [FS].
func (d *Directory) Remove(name string) error {
	err := unlinkInPieces(d.pathOf(name), func() error { return os.Remove(d.pathOf(name)) })
	return markUnlinkInUse(err)
}

// Mkdir implements [FS].
func (d *Directory) Mkdir(name string) error { return markInUse(os.MkdirAll(d.pathOf(name), 0o700)) }

// List implements [FS].
func (d *Directory) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(d.pathOf(dir))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, markInUse(err)
}

// SyncDir implements [FS].
func (d *Directory) SyncDir(dir string) error { return syncDir(d.pathOf(dir)) }

// systemFile is a [File] of the operating system.
type systemFile struct{ *os.File }

func (f systemFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f systemFile) Sync() error { return syncData(f.File) }
