//go:build slow && unix

package slowlinks

import "syscall"

// limitReadBuffer gives the connections of a listener a small buffer. The kernel then acknowledges data in small steps,
// shortly before it crosses the link. That works only if the size is set before the handshake.
func limitReadBuffer(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 16<<10)
	})
}
