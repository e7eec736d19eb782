//go:build !linux

package liveness

import (
	"context"
	"net"
)

func dialFromSharedPort(context.Context, net.Addr, net.Addr) (net.Conn, error) {
	return nil, errPortInUse
}
