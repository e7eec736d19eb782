package liveness

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"vigil/connection"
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
	socket, err := NewHalfClosed(nc)
	if err != nil {
		Below(nc).Close()
		return func(context.Context) {}
	}
	return func(ctx context.Context) { socket.Drain(ctx) }
}

// HalfClosed is the socket of HalfClose, for a caller that needs to know what becomes of its data.
type HalfClosed struct{ socket keptSocket }

// keptSocket is a closed connection with a second descriptor that is still open.
type keptSocket struct {
	net.Conn
	file *os.File
}

func (s keptSocket) SyscallConn() (syscall.RawConn, error) { return s.file.SyscallConn() }

// NewHalfClosed half-closes nc as HalfClose does. The caller must call Drain. After an error, nc is unchanged.
func NewHalfClosed(nc net.Conn) (*HalfClosed, error) {
	file, err := duplicate(nc)
	if err != nil {
		return nil, err
	}
	Below(nc).Close()
	closeWrite(file)
	return &HalfClosed{keptSocket{nc, file}}, nil
}

// TCP returns the kernel's data about the socket, until Drain returns.
func (h *HalfClosed) TCP() connection.TCPEvidence {
	tcp, _ := readTCPInfo(h.socket, 0, 0)
	return tcp
}

// Drain discards the peer's data until the peer closes the connection, ctx ends, or 2 minutes are over. Then it closes the
// socket. It reports whether the peer has read all our data: with unread data, its close would be a reset.
func (h *HalfClosed) Drain(ctx context.Context) (isRead bool) {
	file := h.socket.file
	ctx, cancel := context.WithTimeout(ctx, maxHalfClosed)
	defer cancel()
	defer file.Close()
	defer context.AfterFunc(ctx, func() { file.Close() })()
	_, err := io.Copy(io.Discard, file)
	return err == nil && !HasDataBeforeFIN(h.socket)
}
