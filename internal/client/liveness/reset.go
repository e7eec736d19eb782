package liveness

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"vigil/internal/errno"
)

const (
	// firstResetWait is half of TCP's shortest wait before a retransmission. So the reset usually reaches a server before the
	// messages in its routes do.
	firstResetWait = 100 * time.Millisecond
	// maxResetTime is how long those routes can hold messages.
	maxResetTime = 2 * time.Minute
	// promptResets is how many resets a process repeats at the full rate. A proxy may lose thousands of connections at once.
	promptResets = 50
)

// repeatedResets counts the resets that this process is repeating.
var repeatedResets atomic.Int64

// Reset closes the socket below nc, and discards its data. After an ordinary close, the kernel would send that data when the
// cut is over, and old messages would arrive after those of the next connection. If a dialer hides the socket, Reset can
// only close it.
//
// The caller must call repeat, usually in a goroutine. It ends with the server's first answer, with ctx, or after 2 minutes.
func Reset(nc net.Conn) (repeat func(ctx context.Context)) {
	socket := Below(nc)
	if s, ok := socket.(interface{ SetLinger(int) error }); ok {
		_ = s.SetLinger(0) // fails only if the connection is closed
	}
	socket.Close()
	if _, isTCP := socket.(*net.TCPConn); !isTCP {
		return func(context.Context) {}
	}
	return func(ctx context.Context) { repeatReset(ctx, socket.LocalAddr(), socket.RemoteAddr()) }
}

// repeatReset makes the server close the connection as soon as its network is back.
//
// The first reset is lost in a cut, and the kernel does not repeat it. The server would then send messages of queue groups
// to the dead connection, and not to other members. So repeatReset dials from the old port. The server answers for the old
// connection, and our kernel resets that (RFC 9293, section 3.5.1).
func repeatReset(ctx context.Context, local, remote net.Addr) {
	repeatedResets.Add(1)
	defer repeatedResets.Add(-1)
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < maxResetTime; {
		crowdWait := firstResetWait * time.Duration(repeatedResets.Load()/promptResets)
		attempt, cancel := context.WithTimeout(ctx, firstResetWait+crowdWait+time.Since(began)/20)
		hasAnswered := dialFrom(attempt, local, remote)
		if hasAnswered {
			cancel()
			return
		}
		<-attempt.Done()
		cancel()
	}
}

// dialFrom reports whether the server's host has answered. All other errors may be temporary: the port may become free, and the
// route or the local address may come back.
func dialFrom(ctx context.Context, local, remote net.Addr) (hasAnswered bool) {
	nc, err := (&net.Dialer{LocalAddr: local}).DialContext(ctx, "tcp", remote.String())
	if errno.IsInUse(err) {
		nc, err = dialFromSharedPort(ctx, local, remote)
	}
	if err == nil {
		nc.Close()
	}
	return err == nil || errno.IsRefused(err) || errno.IsReset(err)
}
