//go:build !linux

package jetstream

import (
	"errors"
	"net"
)

func dropPackets(*net.TCPConn) error { return errors.ErrUnsupported }
