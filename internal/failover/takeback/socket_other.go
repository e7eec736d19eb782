//go:build !linux

package takeback

import "net"

// Other systems do not report how much data is unsent. So no socket exists, and its methods are never called.
type socket struct{}

func socketOf(net.Conn, bool) *socket { return nil }

func (*socket) queued() (int64, bool) { return 0, false }
func (*socket) stop() (counts, error) { return counts{}, nil }
