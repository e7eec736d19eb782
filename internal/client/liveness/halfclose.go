package liveness

import (
	"context"
	"io"
	"net"
	"time"
)

// maxHalfClosed is how long a paused server has the time to read a connection that was left.
const maxHalfClosed = 2 * time.Minute

// HalfClose closes the socket below nc for its users: their Read and Write fail. The server sees only the end of its
// input. After a full close, a paused server would get a reset when it continues, and discard the messages that it has not
// read.
//
// The caller must call drain, usually in a goroutine. It discards the server's data until the server closes the
// connection, ctx ends, or 2 minutes are over. If nc has no descriptor, and on Windows, HalfClose closes it fully.
func HalfClose(nc net.Conn) (drain func(ctx context.Context)) {
	kept, err := duplicate(nc)
	Below(nc).Close()
	if err != nil {
		return func(context.Context) {}
	}
	closeWrite(kept)
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, maxHalfClosed)
		defer cancel()
		defer kept.Close()
		defer context.AfterFunc(ctx, func() { kept.Close() })()
		_, _ = io.Copy(io.Discard, kept)
	}
}
