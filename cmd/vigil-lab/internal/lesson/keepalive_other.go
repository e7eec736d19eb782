//go:build !linux

package lesson

import (
	"errors"
	"net"
)

// The functions in this file are only used by experiments with network namespaces, which exist only on
// Linux.

func readKeepAlive(net.Conn) (KeepAlive, error) { return KeepAlive{}, errors.ErrUnsupported }

func countSegments(net.Conn) (segmentCounts, error) { return segmentCounts{}, errors.ErrUnsupported }

func systemKeepAlive() (KeepAlive, error) { return KeepAlive{}, errors.ErrUnsupported }
