//go:build !linux

package testenv

import (
	"os"
	"testing"
)

// Terminal skips the test. It opens a pseudo-terminal only on Linux.
func Terminal(t testing.TB) (screen, terminal *os.File) {
	t.Skip("UNSUPPORTED: tests open pseudo-terminals only on Linux")
	return nil, nil
}
