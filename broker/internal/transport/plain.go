package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"vigil/broker/internal/mem"
	"vigil/internal/failover"
)

// Plain is a transport for any net.Conn. Writing to a net.Conn may wait. So TryWrite
// writes nothing, and the goroutine of CallWritable writes all output.
type Plain struct {
	conn  net.Conn
	owner Owner
	// size is how many bytes the next read asks for. It is small if little data arrives,
	// because a read keeps its buffer while it waits for data.
	size int
	// interrupt is used up by Interrupt or by Drain, so that a later Interrupt cannot end Drain.
	interrupt sync.Once
	// interrupted is set by Interrupt. A read that has just begun can miss the new deadline.
	interrupted atomic.Bool
	// closed is closed by the first call of Close.
	closed    chan struct{}
	closeOnce sync.Once
}

// NewPlain returns the connection of owner. If mayUseTLS is set, the caller must call Negotiate.
func NewPlain(conn net.Conn, owner Owner, mayUseTLS bool) *Plain {
	if mayUseTLS {
		conn = &securableConn{Conn: conn}
	}
	return &Plain{conn: conn, owner: owner, closed: make(chan struct{})}
}

// MayUseTLS returns the argument of NewPlain.
func (t *Plain) MayUseTLS() bool {
	_, ok := t.conn.(*securableConn)
	return ok
}

func (t *Plain) TLSState() *tls.ConnectionState {
	if s, ok := t.conn.(*securableConn); ok {
		return s.tlsState()
	}
	return nil
}

func (t *Plain) TCP() (tcp failover.TCP) {
	socket, ok := socketBelow(t.conn).(syscall.Conn)
	if !ok {
		return tcp
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { tcp = failover.ReadTCP(int(fd)) }) // fails if the socket is closed
	}
	return tcp
}

// socketBelow returns the lowest connection below TLS and WebSocket.
func socketBelow(conn net.Conn) net.Conn {
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = wrapper.NetConn()
	}
}

// ReadLoop reads, and calls handle after each read, until that returns true.
func (t *Plain) ReadLoop(in *mem.Input, handle HandleRead) {
	for stop := false; !stop; {
		stop = handle(t.read(in))
	}
}

// read waits for data and reads it into the read buffer.
func (t *Plain) read(in *mem.Input) (int, error) {
	space := in.Space(max(t.size, mem.MinBuffer))
	n, err := t.conn.Read(space)
	if t.interrupted.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	switch {
	case n == len(space):
		t.size = min(4*n, mem.ReadBuffer)
	case n < t.size/4:
		t.size /= 4
	}
	if n > 0 {
		return n, nil
	}
	return 0, err
}

func (t *Plain) TryWrite([]byte) (int, error) { return 0, nil }

// Interrupt sets a deadline in the past, so that a read in progress fails.
func (t *Plain) Interrupt() {
	t.interrupted.Store(true)
	t.interrupt.Do(func() { _ = t.conn.SetReadDeadline(time.Unix(1, 0)) })
}

// lastInputFor limits the reading after a failed write. A broken socket ends its input by itself, but another net.Conn
// may not. The time suffices for a full receive buffer, even if slow subscribers delay each read.
const lastInputFor = 5 * time.Second

// EndAfterInput closes the connection after lastInputFor, because a net.Conn does not show whether data is left.
func (t *Plain) EndAfterInput() {
	// The client owns this goroutine. It ends with the connection, and Shutdown waits for it.
	t.owner.Go(func() {
		select {
		case <-t.closed:
		case <-time.After(lastInputFor):
			_ = t.Close()
		}
	})
}

func (t *Plain) Close() error {
	t.closeOnce.Do(func() { close(t.closed) })
	explain(t.conn, t.owner)
	return t.conn.Close()
}

// CallWritable starts a goroutine that writes, which may take long. The goroutine is owned by
// the client. It ends when everything is written or the connection fails, and Shutdown waits
// for it.
func (t *Plain) CallWritable(bool) {
	t.owner.Go(func() { t.owner.Outbox().ResumeWriting(t.write) })
}

// writeChunk is the size of one write to the connection. If it takes longer than the
// write deadline, the client is closed as a slow consumer.
const writeChunk = 32 << 10

// write writes at most writeChunk bytes, and waits until the connection takes them.
func (t *Plain) write(p []byte) (int, error) {
	return t.conn.Write(p[:min(len(p), writeChunk)])
}

// drainBuffer is small, because all connections of a broker that stops hold such a buffer at the same time.
const drainBuffer = 4 << 10

// Drain reads below TLS and WebSocket. A decompressor cannot continue after Interrupt.
func (t *Plain) Drain(until time.Time, maxBytes int64) {
	t.interrupt.Do(func() {})
	socket := socketBelow(t.conn)
	if err := socket.SetReadDeadline(until); err != nil {
		return
	}
	b := mem.Get(drainBuffer)
	defer mem.Put(b)
	for maxBytes >= 0 {
		n, err := socket.Read(b[:cap(b)])
		if err != nil {
			return
		}
		maxBytes -= int64(n)
	}
}

type halfCloser interface{ CloseWrite() error }

func (t *Plain) CloseWrite() error {
	explain(t.conn, t.owner)
	half, ok := t.conn.(halfCloser)
	if !ok {
		return t.conn.Close()
	}
	err := half.CloseWrite()
	// WebSocket has only sent its close frame, and a browser now waits for the FIN.
	if socket, ok := socketBelow(t.conn).(halfCloser); ok {
		_ = socket.CloseWrite() // a second call has no effect
	}
	return err
}

// Negotiate sends INFO, and runs the TLS handshake if the client begins one. It waits for the result. It must be called
// before ReadLoop if MayUseTLS is true. policy is nil if a reload has just disabled TLS.
func (t *Plain) Negotiate(policy *TLSPolicy) error {
	conn := t.conn.(*securableConn)
	if policy == nil {
		return errTLSDisabled
	}
	n := newTLSNegotiation(policy, time.Now())
	for first := noByte; ; {
		switch n.step(time.Now(), first) {
		case stepSendInfo:
			t.owner.SendInfo(false)
		case stepWait:
			b, err := conn.peek(n.next())
			if err == nil {
				first = int(b)
			} else if !errors.Is(err, os.ErrDeadlineExceeded) {
				return portCheck(err)
			}
		case stepHandshake:
			if err := policy.countHandshake(); err != nil {
				return err
			}
			if err := t.awaitInfoWritten(n.deadline); err != nil {
				return err
			}
			return n.handshake(conn, t.owner)
		case stepPlain:
			return nil
		case stepRefuse:
			return errNoTLS
		case stepTimeout:
			return os.ErrDeadlineExceeded
		}
	}
}

// awaitInfoWritten waits until a queued INFO is written. Another goroutine writes it, and would encrypt
// it after the handshake. Then a client that begins with TLS could connect without HandshakeFirst.
func (t *Plain) awaitInfoWritten(deadline time.Time) error {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-t.owner.Outbox().WrittenOrClosed():
		return nil
	case <-timer.C:
		return os.ErrDeadlineExceeded
	}
}
