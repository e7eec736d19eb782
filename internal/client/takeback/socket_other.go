//go:build !linux

package takeback

import "net"

// Other systems do not report how much data is unsent. So no socket exists, and its methods are never called.
type socket struct{}

func socketOf(net.Conn) *socket { return nil }

func (*socket) queued(bool) (int64, bool) { return 0, false }
func (*socket) stop() bool                { return false }
func (*socket) unreachable(bool) int64    { return 0 }
func (*socket) release(bool)              {}
