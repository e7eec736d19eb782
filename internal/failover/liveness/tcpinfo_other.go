//go:build !linux

package liveness

import (
	"net"
	"syscall"

	"vigil/connection"
)

// readTCPInfo returns no data: it is implemented only for Linux.
func readTCPInfo(net.Conn, int64, int64) (tcp connection.TCPEvidence, buffer ServerBuffer) {
	return tcp, buffer
}

// HasPeerClosed returns false: it is implemented only for Linux.
func HasPeerClosed(net.Conn) bool { return false }

func readableBytes(net.Conn) int { return 0 }

// IsConnected returns false: it is implemented only for Linux.
func IsConnected(syscall.RawConn) bool { return false }

func keepResending(net.Conn) {}
func stopResending(net.Conn) {}

// ResendOften does nothing: it is implemented only for Linux.
func ResendOften(net.Conn, *connection.Loss) (undo func()) { return func() {} }

// SendUnsent does nothing: it is implemented only for Linux.
func SendUnsent(net.Conn) {}

// IsReadable returns false. Only on Linux does it ask the kernel.
func IsReadable(net.Conn) bool { return false }

// HasDataBeforeFIN returns false. Only on Linux does it ask the kernel.
func HasDataBeforeFIN(net.Conn) bool { return false }
