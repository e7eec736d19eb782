package transport

import (
	"crypto/tls"
	"net"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/outbox"
	"vigil/internal/failover"
)

// Conn is one client's connection. There are two implementations. Socket is for sockets
// on Linux: the poller watches them, and no method except Drain waits. Plain is for
// any other net.Conn: one goroutine reads from it, and another writes while output is queued.
type Conn interface {
	outbox.Conn

	// Interrupt ends the reading with os.ErrDeadlineExceeded. The owner gets no more data, not even from a read in
	// progress: a client whose login was revoked must not publish again. Interrupt does not end Drain.
	Interrupt()
	// EndAfterInput is called after a failed write. The owner still gets the data that has arrived. Then the reading ends
	// with an error, even if the client keeps its side open.
	EndAfterInput()
	// Drain reads and discards data until the client has closed its side, until the
	// deadline, or until it has read more than maxBytes. It is called after the last regular read. Close ends it.
	Drain(until time.Time, maxBytes int64)
	// CloseWrite ends the output: the client sees EOF after it. If the connection cannot end
	// one direction only, CloseWrite closes both.
	CloseWrite() error
	// Close closes both directions, and wakes goroutines that read or write.
	Close() error
	// TLSState returns nil if the connection does not use TLS.
	TLSState() *tls.ConnectionState
	// TCP returns the kernel's data about the connection, if there is any.
	TCP() failover.TCP
}

// Owner is the client to which a connection belongs. Its methods must not wait.
type Owner interface {
	// Outbox returns the queue that writes to the connection.
	Outbox() *outbox.Queue
	// Go starts a goroutine. The broker waits for it when it stops.
	Go(f func())
	// CloseReason returns the reason for closing the connection. It cannot change afterwards.
	CloseReason() closing.Reason
	// Addresses returns the broker's address, and the client's host and port.
	Addresses() (local net.Addr, remote string)

	// The other methods are for the negotiation of TLS.

	// SendInfo sends the first INFO. afterHandshake is set if the client has not got it before the handshake.
	SendInfo(afterHandshake bool)
	// WakeAt schedules a call of Socket.Wake, in place of an earlier one.
	WakeAt(at time.Time)
	// Negotiated is called with the result of a Socket's negotiation. After an error, the Socket handles no more input,
	// and calls CleanUpSoon.
	Negotiated(err error)
	CleanUpSoon()
}

// HandleRead handles n bytes that were read into the free space of the read buffer, and the error of the read. It returns
// true if the reading must end, as it must after an error.
type HandleRead func(n int, err error) (stop bool)

// explain passes the reason for closing the client to a connection that can send it, such as a WebSocket.
func explain(conn net.Conn, owner Owner) {
	if conn, ok := conn.(interface{ Explain(reason string) }); ok {
		conn.Explain(string(owner.CloseReason()))
	}
}
