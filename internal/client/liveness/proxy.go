package liveness

import (
	"net"

	"vigil/internal/failover"
)

// Path has the evidence of a proxy between a client and its server.
type Path = failover.Path

// NewPath returns the Path of a connection that was just dialled. Without a socket of the kernel, the Path is empty: no
// server looks paused then, so a proxy makes no difference.
func NewPath(nc net.Conn, a *Activity) Path {
	tcp := TCPInfo(nc, a)
	if !IsKernelSocket(nc) {
		return Path{}
	}
	return failover.NewPath(nc.RemoteAddr(), tcp.RTT)
}
