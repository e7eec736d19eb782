package liveness

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/failover"
)

// DialLog records the new connections to the host of a silent server. Its methods may be called concurrently.
type DialLog struct {
	acceptedAt     atomic.Pointer[time.Time]
	local          atomic.Pointer[net.TCPAddr] // of the latest new connection, to any server
	addressErr     atomic.Pointer[error]       // of the latest IsOrphaned that needed this machine's addresses
	result         atomic.Uint32
	ofClose        atomic.Uint32 // apart from result, so that it cannot turn a reset into a half-close
	lacksKeepAlive atomic.Bool
}

// Record records the local address of the new connection nc. It calls RecordAccepted if nc has the same peer as old, which
// owns the log.
func (l *DialLog) Record(old, nc net.Conn) {
	l.RecordLocalAddress(nc)
	oldPeer, newPeer := old.RemoteAddr(), nc.RemoteAddr()
	if oldPeer != nil && newPeer != nil && oldPeer.String() == newPeer.String() {
		l.RecordAccepted()
	}
}

// RecordAccepted records that the host has just accepted a connection.
func (l *DialLog) RecordAccepted() {
	now := time.Now()
	l.acceptedAt.Store(&now)
}

// AcceptedAt returns the time of the last RecordAccepted, or zero.
func (l *DialLog) AcceptedAt() time.Time {
	if at := l.acceptedAt.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// SetResult stores the result for the code that ends the connection.
func (l *DialLog) SetResult(r failover.DialResult) { l.result.Store(uint32(r)) }

// Result returns the value of SetResult.
func (l *DialLog) Result() failover.DialResult { return failover.DialResult(l.result.Load()) }

// resultForClose returns the result. Without one, the first call makes a connection, on which it sends nothing.
func (l *DialLog) resultForClose(old net.Conn, timeout time.Duration) failover.DialResult {
	result := cmp.Or(l.Result(), failover.DialResult(l.ofClose.Load()))
	if result == failover.NoResult {
		result = dialOnce(old, timeout)
		l.ofClose.Store(uint32(result))
	}
	return result
}

func dialOnce(old net.Conn, timeout time.Duration) failover.DialResult {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	// Owned by this call. Ends with the dial.
	go func() {
		defer cancel()
		awaitRunTime(ctx, ticker.C, timeout)
	}()
	nc, err := failover.DialPeer(ctx, old)
	if err != nil {
		return failover.NotAccepted
	}
	nc.Close()
	return failover.Accepted
}

// awaitRunTime waits until this process has run for d, or ctx ends. ticks has the period progressInterval.
//
// A dial fails at its deadline even if the kernel has connected, so a stall of this process would look like a dead host.
// A ticker drops the ticks of a stall.
func awaitRunTime(ctx context.Context, ticks <-chan time.Time, d time.Duration) {
	for ; d > 0; d -= progressInterval {
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
	}
}

// maxKeepAlives is Linux's maximum of unanswered keep-alives. The caller decides much sooner whether to close the connection.
const maxKeepAlives = 127

// KeepAlive makes the kernel check that a connection which is stale with loss is still acknowledged. Such a connection gets no
// PINGs, so a power loss or a reboot during a pause would stay hidden. Keep-alives cost the server's process nothing.
//
// They can stay on after a recovery: a connection that works is never silent for that long. If the socket does not allow
// them, NeedsDials becomes true.
func (s *Socket) KeepAlive(loss *connection.Loss) {
	tcp, ok := Below(s.Conn).(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	})
	if !ok {
		s.Dials.lacksKeepAlive.Store(true)
		return
	}
	idle := max(loss.Evidence.Silence, time.Second)
	cfg := net.KeepAliveConfig{Enable: true, Idle: idle, Interval: time.Second, Count: maxKeepAlives}
	err := tcp.SetKeepAliveConfig(cfg)
	s.Dials.lacksKeepAlive.Store(err != nil)
}

// NeedsDials reports whether only new connections can show that the server's host is alive. It is false in memory, and if a
// dialer hides the socket: such a dial may succeed without any host.
func (s *Socket) NeedsDials() bool {
	return IsKernelSocket(s.Conn) && (!s.KnowsTCP() || s.Dials.lacksKeepAlive.Load())
}
