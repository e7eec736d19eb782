package broker

import (
	"errors"
	"fmt"
	"net"
	"time"
)

// The methods below work like the methods of nats-server's type Server with the same names.

// ClientURL returns the same as URL.
func (b *Broker) ClientURL() string { return b.URL() }

// Name returns Config.Name, or the ID if that is empty.
func (b *Broker) Name() string { return b.info.ServerName }

// ReadyForConnections reports whether clients can connect. It returns at once, whatever d is:
// clients can connect as soon as [Start] has returned, until Shutdown or LameDuck is called.
func (b *Broker) ReadyForConnections(d time.Duration) bool { return b.clients.isOpen() }

// WaitForShutdown waits until the broker has stopped. It does not stop the broker: call Shutdown or
// LameDuck.
func (b *Broker) WaitForShutdown() { <-b.stopped }

// NumClients returns the number of connected clients.
func (b *Broker) NumClients() int { return b.clients.count() }

// MonitorAddr returns the address of monitoring, nil without monitoring.
func (b *Broker) MonitorAddr() *net.TCPAddr {
	if b.monitorServer == nil {
		return nil
	}
	addr, _ := b.monitorServer.Addr().(*net.TCPAddr)
	return addr
}

// errNotReady is the error for new connections and Reload while the broker stops, and afterwards.
var errNotReady = errors.New("the broker is stopping")

// InProcessConn returns a connection for a client in the same process, without a socket.
// nats.InProcessServer(b) calls it. It fails while the broker stops.
//
// A write on the connection blocks until the other end reads, as with net.Pipe. This is no problem
// for NATS clients, since they always read.
func (b *Broker) InProcessConn() (net.Conn, error) {
	if !b.clients.isOpen() {
		return nil, fmt.Errorf("broker: in-process connection: %w", errNotReady)
	}
	theirs, ours := net.Pipe()
	// If the broker has begun to stop since the check above, startOrReject closes the connection.
	b.startOrReject(newClient(b, b.clients.newID(), ours, typeInProcess))
	return theirs, nil
}

// LeafAddr returns the address for leaf nodes, or nil without Config.LeafPort.
func (b *Broker) LeafAddr() net.Addr {
	if b.leafListener == nil {
		return nil
	}
	return b.leafListener.Addr()
}
