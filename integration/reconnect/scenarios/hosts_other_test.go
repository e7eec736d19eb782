//go:build slow && !linux

package scenarios_test

import (
	"net/netip"
	"testing"
)

// silent skips the test: it needs Linux.
func silent(t *testing.T, _ netip.AddrPort) {
	t.Helper()
	t.Skip("UNSUPPORTED: no host can be made silent on this system")
}
