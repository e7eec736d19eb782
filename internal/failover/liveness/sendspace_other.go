//go:build !linux

package liveness

import "net"

// SendSpace finds out whether a small write would wait. That is known only on Linux.
type SendSpace struct{}

// NewSendSpace returns nil.
func NewSendSpace(net.Conn) *SendSpace { return nil }

// Take returns false.
func (s *SendSpace) Take() bool { return false }

// Forget does nothing.
func (s *SendSpace) Forget() {}
