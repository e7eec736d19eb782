package faultproxy

import (
	"errors"
	"net"
)

// Config configures a [Proxy]. The function [Start] copies it.
type Config struct {
	// StartBroker starts a broker. It is called when the proxy is started, and by each Restart. addr
	// is the address that clients connect to; it is always the same.
	StartBroker func(addr net.Addr) (Backend, error)
	// InMemory is for tests with testing/synctest, which cannot use sockets. The proxy opens none,
	// and clients connect only with Proxy.InProcessConn.
	InMemory bool
	// Port is the port for clients, on 127.0.0.1. 0 is any free one.
	Port uint16
	// Serve passes a client to the broker b, and returns at once: it does not wait until the client
	// disconnects. If Serve is nil, the proxy calls b.InProcessConn for each client.
	Serve func(b Backend, client *ClientConn) error
	// TLS is set if clients must use TLS. The broker or Serve does the handshake.
	TLS bool
	// Login is the login that Publish uses.
	Login Login
	// DropPackets makes the kernel drop the clients' packets after Crash, and while BlackHole holds
	// back the data to the broker. So these packets are not acknowledged. It is supported only on
	// Linux.
	DropPackets bool
}

// Login is a user and password, or a token.
type Login struct{ User, Password, Token string }

// Backend is a broker behind a [Proxy].
type Backend interface {
	// InProcessConn connects a client without a socket. A write must return only when the broker has
	// read the data, as with net.Pipe. So the proxy knows which data the broker has read.
	InProcessConn() (net.Conn, error)
	// LameDuck announces lame duck mode to the clients, closes their connections one by one and
	// stops the broker. It returns early if Stop is called.
	LameDuck()
	// Stop stops the broker at once and waits until its goroutines have ended. More than one call
	// is harmless.
	Stop()
}

var (
	// ErrDown is returned, wrapped, by methods that need a running broker.
	ErrDown = errors.New("the broker is down: restart it first")
	// ErrClosed is returned by the methods of a Proxy after Close.
	ErrClosed = errors.New("closed")
	// ErrNoPacketFilter is returned if Config.DropPackets is set on a system other than Linux, or
	// together with InMemory.
	ErrNoPacketFilter = errors.New("packets can be dropped only on Linux, and not in memory")
)
