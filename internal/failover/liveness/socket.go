package liveness

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover"
	"vigil/internal/protocol/kitreport"
)

// Socket is one connection, with all that is known about its other end. It is below TLS, so every byte is a sign of
// life, even if the TLS record is not complete yet. None of its methods waits for a blocked write, except Write.
type Socket struct {
	// Fixed before the first Read.
	net.Conn
	Via io.ReadWriter // Read and Write use it; Conn, unless the owner puts a layer on top of that

	Sent     atomic.Int64 // bytes written to the transport
	Received atomic.Int64 // bytes read from it
	Busy     atomic.Bool  // the reader handles data, and does not wait in Read
	InRead   atomic.Bool  // a Read of the transport is in progress
	Dials    DialLog      // written by the search for another server

	KitPort kitreport.Port // from the INFO; fixed before the login

	// MayBeFromProxy reports whether a proxy may have sent all bytes since the loss. They are then no recovery. If it is nil,
	// every byte counts. It is fixed after construction.
	MayBeFromProxy func() bool

	base            time.Time
	suspended       func() time.Duration
	suspendedBefore time.Duration // at base

	lastByte atomic.Int64 // when data was last read, as a duration since base
	noTCP    atomic.Bool  // the kernel has no usable data about the connection
	onData   onData
	pongs    pongLog
	wake     chan struct{} // holds a token when the Watcher must check now

	// mayHaveOldData is set while the connection is stale, if there is no TCP_INFO. The socket may still have data from before
	// the loss. Then only a read that has waited is a sign of life.
	mayHaveOldData atomic.Bool

	routesLagSince atomic.Pointer[time.Time] // nil until the first silence

	handOver
}

// NewSocket returns the Socket of a connection that was just dialled. suspended is [Suspended], except in tests.
//
// Without a socket of the kernel, its Path is empty: no server looks paused then, so a proxy makes no difference.
func NewSocket(nc net.Conn, suspended func() time.Duration) *Socket {
	s := &Socket{Conn: nc, Via: nc, base: time.Now(), suspended: suspended, suspendedBefore: suspended(), wake: make(chan struct{}, 1)}
	s.reading = make(chan struct{}, 1)
	s.pongs.last.PingSent = s.base
	if tcp := s.TCP(); IsKernelSocket(nc) {
		s.pongs.path = failover.NewPath(nc.RemoteAddr(), tcp.RTT)
		if local, ok := nc.LocalAddr().(*net.TCPAddr); ok && local != nil {
			s.pongs.path.LocalIP = local.AddrPort().Addr().Unmap().WithZone("")
		}
	}
	return s
}

// ReportToKit reports the state of the connection, if its server is a test kit.
func (s *Socket) ReportToKit(state kitreport.State) {
	kitreport.Send(s.Conn, s.KitPort, state)
}

func (s *Socket) Read(b []byte) (int, error) {
	var began time.Time
	mustWait := s.mayHaveOldData.Load()
	if mustWait {
		began = time.Now()
	}
	s.InRead.Store(true)
	n, err := s.read(s.Via, b)
	s.InRead.Store(false)
	if n == 0 {
		return n, err
	}
	if isOld := mustWait && time.Since(began) <= readSlack; !isOld {
		s.lastByte.Store(int64(time.Since(s.base)))
	}
	s.Received.Add(int64(n))
	if t := s.onData.timer.Load(); t != nil && t.mayPostpone.Load() {
		t.handleData(s.LastHeard())
	}
	if s.onData.wake.Load() {
		s.WakeWatcher()
	}
	return n, err
}

// SmallWrite is the size of a write for which SendSpace can answer. It fits into one TCP segment, also with TLS.
const SmallWrite = 400

// maxBlindWrite limits one write if the kernel has no data about the connection. A completed write is then the only sign
// of progress, and a large message would take longer than the heartbeat's bound on a narrow link.
const maxBlindWrite = 32 << 10

func (s *Socket) Write(b []byte) (written int, err error) {
	for {
		piece := b[written:]
		if !s.KnowsTCP() {
			piece = piece[:min(len(piece), maxBlindWrite)]
		}
		n, err := s.write(s.Via, piece)
		s.Sent.Add(int64(n))
		written += n
		if err != nil || written == len(b) {
			return written, err
		}
	}
}

// onData has what the reader does for the Watcher when data arrives.
type onData struct {
	wake  atomic.Bool                // wake the Watcher
	timer atomic.Pointer[checkTimer] // postpone its check; nil while no Watcher runs
}

// LastHeard returns when data was last read. Its wall-clock time is correct even if the machine was suspended after
// base.
func (s *Socket) LastHeard() time.Time {
	now := time.Now()
	return now.Add(time.Duration(s.lastByte.Load()) - now.Sub(s.base))
}

// CurrentEvidence returns the evidence of the last check, without PINGs that were answered since. No check follows a
// prompt PONG.
func (s *Socket) CurrentEvidence(last heartbeat.Evidence) heartbeat.Evidence {
	heard := s.LastHeard()
	if last.Probes == 0 || heard.Before(last.LastProbe) {
		return last
	}
	return heartbeat.Evidence{LastHeard: heard}
}

// routesLag returns Check.RoutesLagSince of the Watcher's last check.
func (s *Socket) routesLag() time.Time {
	if t := s.routesLagSince.Load(); t != nil {
		return *t
	}
	return time.Time{}
}

func (s *Socket) setRoutesLagSince(t time.Time) {
	if !t.Equal(s.routesLag()) {
		changed := t // only a change allocates
		s.routesLagSince.Store(&changed)
	}
}

// WakeWatcher makes the Watcher check the connection now.
func (s *Socket) WakeWatcher() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// KnowsTCP reports whether the kernel's data about the connection is usable.
func (s *Socket) KnowsTCP() bool { return !s.noTCP.Load() }

// handOver passes a connection from its reader and its writer to HalfClose or Finish.
type handOver struct {
	// OnReceived gets all received data in order, also what Finish discards. It may be nil, and is fixed before the first Read.
	OnReceived func([]byte)

	isHalfClosed atomic.Bool

	// reading has a token during a Read of the transport. A mutex would stop the clock of testing/synctest, for which the
	// Read of a test's dialer may wait.
	reading chan struct{}
}

func (h *handOver) read(r io.Reader, b []byte) (int, error) {
	h.reading <- struct{}{}
	defer func() { <-h.reading }()
	if h.isHalfClosed.Load() {
		return 0, net.ErrClosed
	}
	n, err := r.Read(b)
	h.report(b[:n])
	return n, h.errorFor(err)
}

func (h *handOver) report(received []byte) {
	if h.OnReceived != nil {
		h.OnReceived(received)
	}
}

func (h *handOver) write(w io.Writer, b []byte) (int, error) {
	if h.isHalfClosed.Load() {
		return 0, net.ErrClosed
	}
	n, err := w.Write(b)
	return n, h.errorFor(err)
}

// errorFor hides the timeout with which a half-close interrupts a call. The caller would try again.
func (h *handOver) errorFor(err error) error {
	if err != nil && h.isHalfClosed.Load() {
		return net.ErrClosed
	}
	return err
}

// TCP returns the kernel's data about the connection. As soon as that data is missing or impossible, TCP
// returns none for the rest of the connection. The reason: without that data, check counts written bytes in place of
// acknowledged ones. If it switched back and forth, the jumps of the count would look like signs of life.
func (s *Socket) TCP() connection.TCPEvidence {
	tcp, _ := s.tcpInfo()
	return tcp
}

// tcpInfo does the same as TCP. It also returns the state of the server's receive buffer.
func (s *Socket) tcpInfo() (tcp connection.TCPEvidence, buffer ServerBuffer) {
	if s.noTCP.Load() {
		return tcp, buffer
	}
	read, written := s.Received.Load(), s.Sent.Load() // loaded first, so that the kernel's counts cannot be lower
	tcp, buffer = readTCPInfo(s.Conn, read, written)
	if !tcp.Known {
		s.noTCP.Store(true)
	}
	return tcp, buffer
}

// LimitSendBuffer limits the data that the kernel queues for sending. More data waits in this process, where a PING can
// be sent before it. Data in the kernel delays each PING, and after a loss all of it is unconfirmed.
func (s *Socket) LimitSendBuffer() {
	if limitUnsent(s.Conn) && s.TCP().Known {
		return
	}
	// The kernel does not report acknowledgements, so each write counts as a sign of life. This is only correct if the
	// kernel can send all data in its buffer within the heartbeat's bound.
	if tcp, ok := Below(s.Conn).(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(sendBuffer) // if that fails, the buffer has its default size
	}
}

// Path has the evidence of a proxy between a client and its server.
type Path = failover.Path

// Below returns the transport below nc if nc is a TLS connection, and otherwise nc.
func Below(nc net.Conn) net.Conn {
	for {
		wrapper, ok := nc.(interface{ NetConn() net.Conn })
		if !ok {
			return nc
		}
		nc = wrapper.NetConn()
	}
}

// control calls f with the file descriptor of nc, and returns f's error. It returns an error if nc has no descriptor.
func control(nc net.Conn, f func(fd int) error) error {
	sc, ok := Below(nc).(syscall.Conn)
	if !ok {
		return errors.ErrUnsupported
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return err
	}
	var fErr error
	if err := raw.Control(func(fd uintptr) { fErr = f(int(fd)) }); err != nil {
		return err
	}
	return fErr
}

// IsKernelSocket reports whether nc has a descriptor. Other connections are in memory, or a dialer hides their socket.
func IsKernelSocket(nc net.Conn) bool {
	_, ok := Below(nc).(syscall.Conn)
	return ok
}
