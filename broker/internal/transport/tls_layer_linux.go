package transport

import (
	"io"
	"net"
	"sync"
	"time"

	"vigil/broker/internal/mem"
)

// layer is the net.Conn to which package tls writes encrypted output for a polled socket.
// Package tls cannot interrupt a write and continue it later. So the layer takes all of
// the output at once, and keeps it until the socket has taken it.
type layer struct {
	socket *Socket
	// unreported is the size of the plain text that tryWriteThrough has encrypted last.
	// tryWriteThrough reports these bytes as written only when the socket has taken all of
	// the encrypted output. The field belongs to the goroutine that writes.
	unreported int

	mu      sync.Mutex
	unsent  []byte // encrypted output, in a pooled buffer
	written int    // how much of unsent was written to the socket
	// flushing is set while a goroutine writes to the socket.
	flushing bool
}

// layerChunk is how much output is encrypted at a time, in bytes. With the headers of its
// TLS records, it fits a buffer of 64 KiB.
const layerChunk = 60 << 10

// tryWriteThrough writes as much of p as the socket takes without waiting. tlsConn
// encrypts p and writes the result to the layer.
//
// Bytes that are still in the layer do not count as written, so the outbox passes them to
// tryWriteThrough again. unreported counts these bytes, so that they are not encrypted
// a second time.
func (l *layer) tryWriteThrough(tlsConn io.Writer, p []byte) (n int, err error) {
	for {
		if done, err := l.flush(); err != nil || !done {
			return n, err
		}
		n += l.unreported
		l.unreported = 0
		if n == len(p) {
			return n, nil
		}
		chunk := p[n:min(len(p), n+layerChunk)]
		l.makeRoom(len(chunk))
		if _, err := tlsConn.Write(chunk); err != nil {
			return n, err
		}
		l.unreported = len(chunk)
	}
}

// makeRoom gets a buffer for n bytes and the headers of their TLS records. Package tls
// writes one record at a time. If the buffer had only space for the first record, it
// would grow several times, and would be copied each time. The shortest records have
// about 1,200 bytes, and their headers add less than 3 %, or 1/32.
func (l *layer) makeRoom(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unsent == nil {
		l.unsent = mem.Get(n + n/32 + 64)
	}
}

// flush writes the output in the layer to the socket. done is true if the socket has
// taken all of it. If another goroutine is flushing, flush returns false at once.
func (l *layer) flush() (done bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.flushing {
		return false, nil
	}
	l.flushing = true
	defer func() { l.flushing = false }()
	for l.written < len(l.unsent) {
		b := l.unsent[l.written:]
		l.mu.Unlock()
		n, err := l.socket.raw.Write(b)
		l.mu.Lock()
		l.written += n
		if err != nil || n < len(b) {
			return false, err
		}
	}
	mem.Put(l.unsent)
	l.unsent, l.written = nil, 0
	return true, nil
}

// Write adds p to the output in the layer. The next flush sends it.
func (l *layer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unsent == nil {
		l.unsent = mem.Get(2 * len(p))
	}
	l.unsent = append(l.unsent, p...)
	return len(p), nil
}

// Close closes the socket.
func (l *layer) Close() error { return l.socket.Close() }

// LocalAddr returns the broker's address, for callbacks of a tls.Config.
func (l *layer) LocalAddr() net.Addr {
	local, _ := l.socket.owner.Addresses()
	return local
}

// RemoteAddr returns the client's address, for callbacks of a tls.Config.
func (l *layer) RemoteAddr() net.Addr {
	_, remote := l.socket.owner.Addresses()
	return clientAddr(remote)
}

// SetDeadline does nothing. Reads and writes here do not wait, and a handshake has its
// own deadline.
func (l *layer) SetDeadline(time.Time) error { return nil }

// SetReadDeadline does nothing, like SetDeadline.
func (l *layer) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline does nothing, like SetDeadline.
func (l *layer) SetWriteDeadline(time.Time) error { return nil }

// clientAddr is a client's host and port.
type clientAddr string

// Network returns tcp, also for a Unix socket.
func (clientAddr) Network() string { return "tcp" }

func (a clientAddr) String() string { return string(a) }
