package transport

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"vigil/broker/internal/mem"
	"vigil/broker/internal/throttle"
)

// polledTLS is TLS on a socket that the poller watches. An idle TLS client needs no goroutine
// either. Package tls expects a connection whose Read waits. Here Read returns a timeout error
// if no data has arrived, and package tls can read again later. A Write of package tls cannot
// be continued like that, so layer keeps the output until the socket takes it.
//
//	first byte  turn ──► negotiation, which may queue the client for a handshake
//	handshake   its own goroutine ◄── readable ◄── turns
//	then        turn   ──► tryRead  ──► tls.Conn ──► polledRaw.Read ──► socket
//	            outbox ──► tryWrite ──► tls.Conn ──► layer.Write ──► unsent ──► socket
type polledTLS struct {
	layer
	// negotiating is set until it is decided whether the client uses TLS, and any handshake is
	// complete. The client's operations are read afterwards.
	negotiating atomic.Bool
	// readable wakes a handshake in progress after data has arrived.
	readable chan struct{}
	// conn is set after the handshake. It is nil if the client does not use TLS.
	conn atomic.Pointer[tls.Conn]

	// Used in the client's worker turns until negotiating is false.
	negotiation *tlsNegotiation
	wakeTime    time.Time       // when the client gets its next worker turn, see wakeAt
	waiting     throttle.Waiter // not nil once the client waits for its handshake, or has begun it

	// Used by the handshake's goroutine, and after the handshake in the client's worker
	// turns.
	slot   *throttle.Slot // nil if no handshake is in progress
	in     []byte         // data read from the socket; a pooled buffer
	inRead int            // how much of it package tls has read
	// shortRead is set if the last read from the socket did not fill the buffer: more data
	// has probably not arrived yet. readNothing is set if a read returned no data at all.
	shortRead, readNothing bool
}

// tlsReadSize is the size of the buffer for reads from the socket, in bytes.
const tlsReadSize = 64 << 10

// errNoData means that no data has arrived. It is a timeout error: after one, package tls can
// read again.
var errNoData net.Error = noData{}

type noData struct{}

func (noData) Error() string   { return "broker: no data has arrived" }
func (noData) Timeout() bool   { return true }
func (noData) Temporary() bool { return true }

// MayUseTLS returns the argument of NewSocket.
func (s *Socket) MayUseTLS() bool { return s.tls != nil }

// Negotiate begins the negotiation of TLS, which sends INFO and ends with a call of Owner.Negotiated. Until its handshake
// begins, the client waits without a goroutine. policy is nil if a reload has just disabled TLS.
func (s *Socket) Negotiate(policy *TLSPolicy) {
	t, now := s.tls, time.Now()
	t.negotiating.Store(true)
	if policy == nil {
		t.wakeAt(now) // turn then closes the client
		return
	}
	t.negotiation = newTLSNegotiation(policy, now)
	step := t.negotiation.step(now, noByte)
	if step == stepSendInfo {
		s.owner.SendInfo(false)
	}
	t.wakeAt(t.negotiation.next())
}

// wakeAt gives the client a worker turn at the given time.
func (t *polledTLS) wakeAt(at time.Time) {
	if !at.Equal(t.wakeTime) {
		t.wakeTime = at
		t.socket.owner.WakeAt(at)
	}
}

// turn is a worker turn of a client while negotiating is set.
func (t *polledTLS) turn(events uint32) (left uint32) {
	switch {
	case t.negotiation == nil:
		return t.fail(errTLSDisabled)
	case t.waiting != nil:
		return t.turnInHandshake(events)
	}
	first, whole, err := t.socket.peek()
	if err != nil { // no byte has arrived: Linux keeps unread data even after a reset
		return t.fail(portCheck(err))
	}
	for n := t.negotiation; ; {
		now := time.Now()
		step := n.step(now, first)
		switch step {
		case stepSendInfo:
			t.socket.owner.SendInfo(false)
		case stepWait:
			t.wakeAt(n.next())
			return 0
		case stepHandshake:
			switch {
			case events&hangupEvents != 0:
				return t.fail(io.EOF)
			case whole:
				return t.queueHandshake()
			case now.Before(n.deadline): // wait for the rest of the client's first TLS record
				t.wakeAt(n.deadline)
				return 0
			}
			return t.fail(os.ErrDeadlineExceeded)
		case stepPlain:
			t.socket.owner.Negotiated(nil)
			t.negotiating.Store(false)
			return events | syscall.EPOLLIN // the next turn reads the client's first operations
		case stepRefuse:
			return t.fail(errNoTLS)
		case stepTimeout:
			return t.fail(os.ErrDeadlineExceeded)
		}
	}
}

// queueHandshake makes the client wait for a slot. Its handshake then runs in a goroutine.
func (t *polledTLS) queueHandshake() (left uint32) {
	n := t.negotiation
	if err := n.policy.countHandshake(); err != nil {
		return t.fail(err)
	}
	t.readable = make(chan struct{}, 1)
	t.wakeAt(n.deadline)
	t.waiting = n.policy.Slots.Enter(false, func() { t.socket.owner.Go(t.runHandshake) })
	return 0
}

// turnInHandshake is a turn of a client that waits for its handshake, or has begun it.
func (t *polledTLS) turnInHandshake(events uint32) (left uint32) {
	var problem error
	switch {
	case !time.Now().Before(t.negotiation.deadline):
		problem = os.ErrDeadlineExceeded
	case events&hangupEvents != 0 || t.socket.raw.IsClosed():
		problem = io.EOF
	}
	if problem != nil {
		// If the handshake has begun, it cannot be canceled. Its goroutine then closes the client.
		canceled := t.negotiation.policy.Slots.Cancel(t.waiting)
		if canceled {
			return t.fail(problem)
		}
	}
	t.signalReadable()
	return 0
}

// fail closes a client whose negotiation has failed. It is called in the client's worker turn.
func (t *polledTLS) fail(why error) (left uint32) {
	t.socket.owner.Negotiated(why)
	t.socket.readEnded = true
	t.negotiating.Store(false)
	t.socket.owner.CleanUpSoon()
	return 0
}

// runHandshake is the goroutine of the client's handshake. It is owned by the client and
// ends with the handshake, and Shutdown waits for it.
func (t *polledTLS) runHandshake() {
	s := t.socket
	err := t.negotiation.handshake(t, s.owner)
	s.owner.Negotiated(err)
	s.readEnded = err != nil
	t.negotiating.Store(false)
	// Read what arrived meanwhile. Its events are gone. EPOLLPRI makes needsAnotherRead check whether input is left.
	s.raw.Post(syscall.EPOLLIN | syscall.EPOLLPRI)
	if err != nil {
		s.owner.CleanUpSoon()
	}
}

// signalReadable wakes awaitReadable.
func (t *polledTLS) signalReadable() {
	select {
	case t.readable <- struct{}{}:
	default:
	}
}

// awaitReadable waits until data may have arrived.
func (t *polledTLS) awaitReadable(until time.Time) error {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-t.readable:
		return nil
	case <-timer.C:
		return os.ErrDeadlineExceeded
	}
}

// A TLS handshake begins when the client's first record has arrived, or maxHello bytes of it.
// Nearly all first records are shorter.
const maxHello = 4 << 10

// peek returns the first unread byte, or noByte if no data has arrived. whole is set if the
// first TLS record has arrived, or maxHello bytes of it. Everything stays unread.
func (s *Socket) peek() (first int, whole bool, err error) {
	buf := mem.Get(maxHello)
	defer mem.Put(buf)
	b := buf[:maxHello]
	var n int
	isOpen := s.raw.Control(func(fd int) { n, _, err = syscall.Recvfrom(fd, b, syscall.MSG_PEEK|syscall.MSG_DONTWAIT) })
	switch {
	case !isOpen:
		return noByte, false, net.ErrClosed
	case err == syscall.EAGAIN:
		return noByte, false, nil
	case err != nil:
		return noByte, false, os.NewSyscallError("recvfrom", err)
	case n == 0:
		return noByte, false, io.EOF
	}
	const header = 5 // bytes; the last two are the record's length
	return int(b[0]), n >= header && n >= min(len(b), header+int(b[3])<<8+int(b[4])), nil
}

// handshake runs the TLS handshake, and fails if it is not complete by the given deadline.
func (t *polledTLS) handshake(policy *TLSPolicy, until time.Time) error {
	conn := tls.Server(polledRaw{t}, policy.Config)
	slot := policy.Slots.Taken(until)
	t.slot = slot
	err := conn.Handshake()
	t.slot = nil
	slot.End(wastedHandshake(err))
	if _, flushErr := t.flush(); err == nil {
		err = flushErr
	}
	if err == nil {
		t.conn.Store(conn)
	}
	return err
}

func (t *polledTLS) tlsState() *tls.ConnectionState {
	conn := t.conn.Load()
	if conn == nil {
		return nil
	}
	state := conn.ConnectionState()
	return &state
}

// tryRead reads and decrypts, without waiting, into the read buffer. It returns 0 and no
// error if no data has arrived.
func (t *polledTLS) tryRead(in *mem.Input) (n int, err error) {
	conn := t.conn.Load()
	space := in.Space(mem.ReadBuffer)
	t.shortRead, t.readNothing = false, false
	for n < len(space) {
		m, err := conn.Read(space[n:])
		n += m
		if err == errNoData && n == 0 && !t.readNothing {
			// The data that has arrived is not a complete TLS record. Read again until the socket
			// returns no data: the client may have disconnected after this data.
			t.shortRead = false
			continue
		}
		if err == errNoData {
			t.socket.full = false
			if n == 0 {
				in.Shrink()
			}
			return n, nil
		}
		if err != nil {
			if n > 0 {
				break // the next read returns the error again
			}
			return 0, err
		}
	}
	t.socket.full = true
	return n, nil
}

// tryWrite encrypts and writes as much as possible without waiting.
func (t *polledTLS) tryWrite(p []byte) (int, error) { return t.tryWriteThrough(t.conn.Load(), p) }

// closeWrite sends TLS's close_notify.
func (t *polledTLS) closeWrite() {
	if conn := t.conn.Load(); conn != nil && conn.CloseWrite() == nil {
		_, _ = t.flush()
	}
}

// polledRaw is the connection that package tls uses: it reads and writes encrypted data.
type polledRaw struct{ *polledTLS }

// Read returns data from the socket. If no data has arrived, Read returns errNoData. Only
// during a handshake it waits for data, and other clients can use the handshake's slot in that
// time.
func (t polledRaw) Read(p []byte) (int, error) {
	for {
		if n := copy(p, t.in[t.inRead:]); n > 0 {
			t.inRead += n
			return n, nil
		}
		err := t.fill()
		if err == nil {
			continue
		}
		if err != errNoData || t.slot == nil {
			return 0, err
		}
		if _, err := t.flush(); err != nil {
			return 0, err
		}
		t.slot.Pause()
		if err := t.awaitReadable(t.negotiation.deadline); err != nil {
			return 0, err
		}
		if err := t.slot.Resume(); err != nil {
			return 0, err
		}
		t.shortRead = false // fill must read from the socket again
	}
}

// fill reads from the socket into t.in. It returns errNoData if no data has arrived. After a
// short read, it returns errNoData without a system call.
func (t polledRaw) fill() error {
	if t.shortRead {
		t.release()
		return errNoData
	}
	if t.in == nil {
		t.in = mem.Get(tlsReadSize)
	}
	space := t.in[:cap(t.in)]
	n, err := t.socket.raw.Read(space)
	t.in, t.inRead = space[:n], 0
	t.shortRead = n < len(space)
	if n > 0 {
		return nil
	}
	t.release()
	if err == nil {
		t.readNothing, err = true, errNoData
	}
	return err
}

// release frees the buffer, so that an idle client holds none.
func (t polledRaw) release() {
	mem.Put(t.in)
	t.in, t.inRead = nil, 0
}
