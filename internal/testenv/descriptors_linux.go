package testenv

import (
	"syscall"
	"testing"
)

// NeedDescriptors skips a test that opens n files or sockets, if the limit of this process is too low.
func NeedDescriptors(t testing.TB, n uint64) {
	t.Helper()
	const others = 1000 // for the tests that run at the same time
	var limit syscall.Rlimit
	Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	if limit.Cur < n+others {
		t.Skipf("UNSUPPORTED: this process may open %d files, and needs %d: see ulimit -n", limit.Cur, n+others)
	}
}
