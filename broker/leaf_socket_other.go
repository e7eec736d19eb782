//go:build !linux

package broker

import "net"

// limitUnsent limits the kernel's send buffer to the data of one second at 1 Mbit/s. A completed write then
// shows that the peer's TCP has acknowledged recent output.
func limitUnsent(conn *net.TCPConn) {
	_ = conn.SetWriteBuffer(128 << 10) // if that fails, the buffer has its default size
}

// kernelQueues returns zeros: the broker asks only Linux for these numbers.
func (lc *leafConn) kernelQueues() (unread, unacknowledged int64) { return 0, 0 }

// tryPoll does nothing, because the poller needs Linux. So readPolled is never called.
func (lc *leafConn) tryPoll()          {}
func (lc *leafConn) readPolled() error { return nil }
