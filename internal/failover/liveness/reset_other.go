//go:build !linux

package liveness

import (
	"context"
	"errors"
	"net"
)

func dialFromSharedPort(context.Context, net.Addr, net.Addr) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}
