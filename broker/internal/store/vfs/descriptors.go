package vfs

import "vigil/internal/base/errno"

// Releasing returns a file system that calls release if the process lacks descriptors. If that returns true, it repeats the operation once.
func Releasing(fs FS, release func() bool) FS {
	if w, ok := fs.(waitingFS); ok { // WithoutWaiting must still find it
		w.FS = Releasing(w.FS, release)
		return w
	}
	return releasingFS{fs, release}
}

type releasingFS struct {
	FS
	release func() bool
}

func repeat[T any](r releasingFS, op func() (T, error)) (T, error) {
	result, err := op()
	if errno.IsOutOfDescriptors(err) && r.release() {
		return op()
	}
	return result, err
}

func (r releasingFS) Open(name string, create bool) (File, error) {
	return repeat(r, func() (File, error) { return r.FS.Open(name, create) })
}

func (r releasingFS) openToRead(name string) (File, error) {
	return repeat(r, func() (File, error) { return openToRead(r.FS, name) })
}

func (r releasingFS) List(dir string) ([]string, error) {
	return repeat(r, func() ([]string, error) { return r.FS.List(dir) })
}

// SyncDir repeats no failed sync: only the open before it can lack a descriptor.
func (r releasingFS) SyncDir(dir string) error {
	_, err := repeat(r, func() (struct{}, error) { return struct{}{}, r.FS.SyncDir(dir) })
	return err
}
