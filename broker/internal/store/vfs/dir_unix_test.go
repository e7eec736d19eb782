//go:build unix

package vfs

import (
	"syscall"
	"testing"
)

// Between fork and exec, a new process has copies of all descriptors.
func TestCloseUnlocksDespiteACopyOfTheDescriptor(t *testing.T) {
	path := t.TempDir()
	for range 2 {
		dir, err := Dir(path)
		if err != nil {
			t.Fatal(err)
		}
		copied, err := syscall.Dup(int(dir.lock.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(copied)
		if err := dir.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
