package transport

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"vigil/broker/internal/throttle"
)

// securable is a connection that may change to TLS. That is decided before the client's first
// operation is read.
type securable interface {
	// handshake changes the connection to TLS. Until it returns, nothing else may write.
	handshake(policy *TLSPolicy, until time.Time) error
	// tlsState returns nil if the connection does not use TLS.
	tlsState() *tls.ConnectionState
}

// securableConn is a net.Conn that may change to TLS. It is for clients that the poller does
// not run.
type securableConn struct {
	net.Conn
	tls atomic.Pointer[tlsStream] // nil if the client does not use TLS

	// Used only by the read loop.
	peeked []byte         // the first byte, if peek has read it
	slot   *throttle.Slot // nil if no handshake is in progress
}

// tlsStream is a TLS connection. plain reads and writes its decrypted data. It is the Conn
// itself, unless there is a tlsObserver.
type tlsStream struct {
	*tls.Conn
	plain net.Conn
}

// A tlsObserver is a connection that can observe its own decrypted data, as the connections of
// package brokertest do. After the handshake, the broker passes the decrypted connection to
// Within, and uses the result in its place.
type tlsObserver interface{ Within(plain net.Conn) net.Conn }

// peek waits for the first byte until the deadline. The next Read returns that byte, too.
func (s *securableConn) peek(until time.Time) (byte, error) {
	defer s.SetReadDeadline(time.Time{})
	if err := s.SetReadDeadline(until); err != nil {
		return 0, err
	}
	first := make([]byte, 1)
	if _, err := s.Conn.Read(first); err != nil {
		return 0, err
	}
	s.peeked = first
	return first[0], nil
}

func (s *securableConn) handshake(policy *TLSPolicy, until time.Time) error {
	conn := tls.Server(belowTLS{s}, policy.Config)
	defer s.SetDeadline(time.Time{})
	if err := s.SetDeadline(until); err != nil {
		return err
	}
	slot, err := policy.Slots.Await(false, until)
	if err != nil {
		return err
	}
	s.slot = slot
	err = conn.Handshake()
	s.slot = nil
	slot.End(wastedHandshake(err))
	if err == nil {
		stream := &tlsStream{conn, conn}
		if c, ok := s.Conn.(tlsObserver); ok {
			stream.plain = c.Within(conn)
		}
		s.tls.Store(stream)
	}
	return err
}

func (s *securableConn) tlsState() *tls.ConnectionState {
	conn := s.tls.Load()
	if conn == nil {
		return nil
	}
	state := conn.ConnectionState()
	return &state
}

// Read reads the client's data, decrypted.
func (s *securableConn) Read(p []byte) (int, error) {
	if conn := s.tls.Load(); conn != nil {
		return conn.plain.Read(p)
	}
	return s.readClear(p)
}

// readClear reads without decrypting, beginning with the byte that peek has read.
func (s *securableConn) readClear(p []byte) (int, error) {
	if n := copy(p, s.peeked); n > 0 {
		s.peeked = s.peeked[n:]
		return n, nil
	}
	return s.Conn.Read(p)
}

// Write sends p to the client, encrypted if it uses TLS.
func (s *securableConn) Write(p []byte) (int, error) {
	if conn := s.tls.Load(); conn != nil {
		return conn.plain.Write(p)
	}
	return s.Conn.Write(p)
}

// CloseWrite ends the output.
func (s *securableConn) CloseWrite() error {
	if conn := s.tls.Load(); conn != nil {
		if err := conn.CloseWrite(); err != nil {
			return err
		}
	}
	if half, ok := s.Conn.(halfCloser); ok {
		return half.CloseWrite()
	}
	return s.Close()
}

// belowTLS is the connection that package tls uses: it reads and writes encrypted data.
type belowTLS struct{ *securableConn }

// Read reads encrypted data. While a handshake waits for the client, other clients can use its
// slot.
func (b belowTLS) Read(p []byte) (int, error) {
	if b.slot == nil {
		return b.readClear(p)
	}
	b.slot.Pause()
	n, err := b.readClear(p)
	if timeout := b.slot.Resume(); err == nil {
		err = timeout
	}
	return n, err
}

// Write sends encrypted data.
func (b belowTLS) Write(p []byte) (int, error) { return b.Conn.Write(p) }

// NetConn returns the connection below TLS.
func (s *securableConn) NetConn() net.Conn { return s.Conn }
