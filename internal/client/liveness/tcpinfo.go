package liveness

import (
	"net"

	"vigil/connection"
)

// TCPInfo returns the kernel's data about a connection. As soon as that data is missing or impossible, TCPInfo
// returns none for the rest of the connection. The reason: without that data, check counts written bytes in place of
// acknowledged ones. If it switched back and forth, the jumps of the count would look like signs of life.
func TCPInfo(nc net.Conn, a *Activity) connection.TCPEvidence {
	tcp, _ := tcpInfo(nc, a)
	return tcp
}

// tcpInfo does the same as TCPInfo. It also returns the state of the server's receive buffer.
func tcpInfo(nc net.Conn, a *Activity) (tcp connection.TCPEvidence, buffer ServerBuffer) {
	if a.noTCP.Load() {
		return tcp, buffer
	}
	read, written := a.Received.Load(), a.Sent.Load() // loaded first, so that the kernel's counts cannot be lower
	tcp, buffer = readTCPInfo(nc, read, written)
	if !tcp.Known {
		a.noTCP.Store(true)
	}
	return tcp, buffer
}

// KnowsTCP reports whether the kernel's data about the connection is usable.
func (a *Activity) KnowsTCP() bool { return !a.noTCP.Load() }
