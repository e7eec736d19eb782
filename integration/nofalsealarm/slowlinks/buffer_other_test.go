//go:build slow && !unix

package slowlinks

import "syscall"

// limitReadBuffer does nothing on this system.
func limitReadBuffer(_, _ string, _ syscall.RawConn) error { return nil }
