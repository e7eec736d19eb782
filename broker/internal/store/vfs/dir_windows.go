package vfs

import (
	"os"
	"syscall"
)

// lockFile opens a file that no other process can open until it is closed or this process ends.
func lockFile(name string) (*os.File, error) {
	path, err := syscall.UTF16PtrFromString(name)
	if err != nil {
		return nil, err
	}
	const shared = 0 // no other process may open the file
	h, err := syscall.CreateFile(path, syscall.GENERIC_READ|syscall.GENERIC_WRITE, shared, nil,
		syscall.OPEN_ALWAYS, syscall.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(h), name), nil
}

// syncDir does nothing: NTFS journals changes of names.
func syncDir(string) error { return nil }

func unlockFile(f *os.File) error { return f.Close() }
