//go:build !linux

package liveness

import "net"

// sendBuffer is the size of the kernel's send buffer: the data of one second on a link of 1 Mbit/s.
const sendBuffer = 128 << 10

// limitUnsent returns false: these systems have no such limit.
func limitUnsent(net.Conn) bool { return false }
