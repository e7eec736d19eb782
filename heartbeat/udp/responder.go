package udp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"vigil/heartbeat"
	"vigil/internal/base/errno"
)

// Responder answers the probes of a [Prober]. Its zero value has the defaults. One Responder
// may serve several sockets.
type Responder struct {
	// Rate is how many probes per second are answered for one IP address, from 1 to 1,000,000. 0
	// means 1000. Further probes get no answer. Probers behind the same NAT share the limit.
	Rate int

	// Burst is how many probes of one IP address are answered at once, from 1 to 1,000,000. 0 means
	// 100.
	Burst int
}

// maxRate is more than one socket can receive.
const maxRate = 1_000_000

func (r Responder) withDefaults() Responder {
	if r.Rate == 0 {
		r.Rate = 1000
	}
	if r.Burst == 0 {
		r.Burst = 100
	}
	return r
}

// Validate returns nil, or a *heartbeat.ConfigError that names the wrong field.
func (r Responder) Validate() error {
	r = r.withDefaults()
	switch {
	case r.Rate < 1 || r.Rate > maxRate:
		return &heartbeat.ConfigError{Field: "Rate", Reason: fmt.Sprintf("is %d, possible are 1 to %d", r.Rate, maxRate)}
	case r.Burst < 1 || r.Burst > maxRate:
		return &heartbeat.ConfigError{Field: "Burst", Reason: fmt.Sprintf("is %d, possible are 1 to %d", r.Burst, maxRate)}
	}
	return nil
}

// Serve answers probes on conn until ctx is done, and returns the error of ctx. It returns earlier
// with another error if the socket fails. It does not close conn.
func (r Responder) Serve(ctx context.Context, conn net.PacketConn) error {
	if err := r.Validate(); err != nil {
		return err
	}
	r = r.withDefaults()
	l := newLimiter(r.Rate, r.Burst, time.Now())
	defer interruptReads(ctx, conn)()
	buf := make([]byte, packetSize+1) // one byte more, to detect datagrams that are too long
	out := make([]byte, 0, packetSize)
	for {
		n, addr, err := conn.ReadFrom(buf)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			if isTemporary(err) {
				continue
			}
			return fmt.Errorf("udp: read a probe on %v: %w", conn.LocalAddr(), err)
		}
		id, ok := parseProbe(buf[:n])
		if !ok || !l.allow(ipOf(addr), time.Now()) {
			continue
		}
		// An answer that cannot be sent counts as lost, like one that the network drops.
		_, _ = conn.WriteTo(appendAnswer(out[:0], id), addr)
	}
}

// ipOf returns the IP address of addr. All addresses without one share the zero Addr.
func ipOf(addr net.Addr) netip.Addr {
	if a, ok := addr.(*net.UDPAddr); ok {
		return a.AddrPort().Addr()
	}
	return netip.Addr{}
}

// reader is the part of a socket that interruptReads uses.
type reader interface{ SetReadDeadline(t time.Time) error }

// interruptReads makes reads of conn return when ctx is done, with a deadline in the past. Call
// restore after the last read. It removes the deadline, so that the caller can use conn again.
func interruptReads(ctx context.Context, conn reader) (restore func()) {
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = conn.SetReadDeadline(time.Unix(1, 0)) // fails only on a closed socket
		close(interrupted)
	})
	return func() {
		if !stop() {
			<-interrupted
			_ = conn.SetReadDeadline(time.Time{})
		}
	}
}

// isTemporary reports whether the socket can still be read after the read error err. Some read
// errors are ICMP messages about datagrams that were sent before. On some systems, a received
// datagram that is too long also causes an error.
func isTemporary(err error) bool {
	return !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) && errno.IsTemporaryUDP(err)
}
