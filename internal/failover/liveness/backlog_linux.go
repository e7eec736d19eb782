package liveness

import (
	"net"

	"golang.org/x/sys/unix"
)

const (
	// maxUnsent limits the unsent data in the kernel (TCP_NOTSENT_LOWAT, tcp(7)). Without it, that can be 4 MiB: half a
	// minute on a link of 1 Mbit/s.
	maxUnsent = 256 << 10
	// sendBuffer is the size of the kernel's send buffer if maxUnsent cannot be set. The kernel doubles this size. The
	// buffer then holds the data of one second on a link of 1 Mbit/s.
	sendBuffer = 64 << 10
)

// limitUnsent limits unsent data in the kernel to maxUnsent. It returns false if that is not possible.
func limitUnsent(nc net.Conn) bool {
	return control(nc, func(fd int) error {
		return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
	}) == nil
}
