// Package transport reads and writes the connections of clients: plain ones, and those with TLS or WebSocket frames. It
// does not know the NATS protocol. The [Owner] of a [Conn] parses the input.
//
// A Socket is run by the poller of package netpoll, in worker turns. So an idle one needs no goroutine, stack or buffer, even
// with TLS. A [Plain] connection has a goroutine that reads, and while output is queued, another one that writes. These
// connections do not use the poller:
//
//   - all connections on systems other than Linux
//   - WebSocket connections with TLS or compression
//   - leaf connections with TLS or WebSocket
//   - other kinds of net.Conn, such as connections in the same process
//
// The broker's tests run with and without the poller.
//
// The negotiation decides from a client's first byte whether it uses TLS, and whether it gets INFO before the handshake or
// after it. See tls.go.
package transport
