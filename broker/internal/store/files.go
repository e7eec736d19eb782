package store

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// FS is the file system of a store. Names are relative to the store's directory, with slashes.
// Written data survives a power loss after File.Sync. If a file was created, renamed or removed,
// that survives a power loss after SyncDir of its directory.
type FS interface {
	// Open opens a file for reading and writing. If create is set, it creates a missing file.
	Open(name string, create bool) (File, error)
	// Rename renames a file. If there is a file with the new name, Rename replaces it atomically.
	Rename(from, to string) error
	// Remove removes a file or an empty directory.
	Remove(name string) error
	// Mkdir creates a directory. It returns no error if the directory exists.
	Mkdir(name string) error
	// List returns the names in a directory. It returns none if the directory does not exist.
	List(dir string) ([]string, error)
	SyncDir(dir string) error
}

// File is an open file of an [FS].
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	// Sync returns when the written data is durable.
	Sync() error
}

// Dir returns a directory of the operating system as a file system. It creates the directory if it
// does not exist. No other process can use the directory until Close.
func Dir(path string) (*Directory, error) {
	if err := makeDir(path); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	lock, err := lockFile(filepath.Join(path, "lock"))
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

// Space is the space on a disk, in bytes.
type Space struct {
	// Free is the space that new data can use.
	Free int64
	// Size is the total space for files, used or free. It is 0 if the system does not report it.
	Size int64
}

// SpaceOf returns the space on the disk that contains a directory. It returns the zero Space if the
// system does not report it.
func SpaceOf(dir string) Space { return spaceOf(dir) }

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
	f, err := os.OpenFile(d.pathOf(name), flags, 0o600)
	if err != nil {
		return nil, err
	}
	return systemFile{f}, nil
}

// Rename implements [FS].
func (d *Directory) Rename(from, to string) error {
	return unlinkInPieces(d.pathOf(to), func() error { return os.Rename(d.pathOf(from), d.pathOf(to)) })
}

// Remove implements [FS].
func (d *Directory) Remove(name string) error {
	return unlinkInPieces(d.pathOf(name), func() error { return os.Remove(d.pathOf(name)) })
}

// Mkdir implements [FS].
func (d *Directory) Mkdir(name string) error { return os.MkdirAll(d.pathOf(name), 0o700) }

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
	return names, err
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

// openError is the error for an existing file that cannot be opened, for example because the
// process has too many open files. Such a file is not treated as damaged.
type openError struct{ error }

func (e openError) Unwrap() error { return e.error }

// openFile opens an existing file. If that fails, the error is an openError, or os.ErrNotExist for
// a missing file.
func openFile(fs FS, name string) (File, error) {
	f, err := fs.Open(name, false)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, openError{err}
	}
	return f, err
}

func readAt(fs FS, name string, p []byte, off int64) error {
	f, err := openFile(fs, name)
	if err != nil {
		return err
	}
	_, err = f.ReadAt(p, off)
	return errors.Join(err, f.Close())
}

func readFile(fs FS, name string) ([]byte, error) {
	f, err := openFile(fs, name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	p := make([]byte, size)
	if n, err := f.ReadAt(p, 0); n < len(p) {
		return nil, err
	}
	return p, nil
}

func syncFile(fs FS, name string) error {
	f, err := fs.Open(name, false)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// syncInPieces does the same as syncFile. It takes longer, but hardly delays commits, see flush.
func syncInPieces(fs FS, name string, from int64) error {
	f, err := fs.Open(name, false)
	if err != nil {
		return err
	}
	return errors.Join(flush(f, from), f.Sync(), f.Close())
}

// writeAndSync writes the parts to the start of a file, and syncs it like syncInPieces.
func writeAndSync(f File, parts [][]byte) error {
	w := bufio.NewWriterSize(io.NewOffsetWriter(f, 0), 32<<10)
	for _, part := range parts {
		_, _ = w.Write(part) // Flush returns the error
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return errors.Join(flush(f, 0), f.Sync())
}

// replace replaces the content of a file with the parts, atomically. The caller must sync the directory.
func replace(fs FS, name string, parts [][]byte) error {
	newName := name + ".new"
	// After a power loss during the rename below, both names can refer to the same file. So the
	// file must not be overwritten, only removed.
	if err := fs.Remove(newName); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := fs.Open(newName, true)
	if err != nil {
		return err
	}
	if err := errors.Join(writeAndSync(f, parts), f.Close()); err != nil {
		return err
	}
	return fs.Rename(newName, name)
}
