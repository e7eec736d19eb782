package rig

import (
	"context"
	"net"
)

// Gate lets clients connect only while it is open.
type Gate struct {
	SendBuffer int // SO_SNDBUF of the sockets; 0 is the kernel's default

	State
	shut bool // guarded by mu
}

func (g *Gate) Set(open bool) { g.Update(func() { g.shut = !open }) }

// Dial is for Config.Dial.
func (g *Gate) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if !g.Wait(ctx, func() bool { return !g.shut }) {
		return nil, ctx.Err()
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil || g.SendBuffer == 0 {
		return conn, err
	}
	return conn, conn.(*net.TCPConn).SetWriteBuffer(g.SendBuffer)
}
