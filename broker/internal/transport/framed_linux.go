package transport

import (
	"io"
	"net"
	"sync/atomic"

	"vigil/broker/internal/mem"
)

// framed is a connection that sends and receives data in frames, such as a WebSocket. The
// poller watches its socket like any other, and the broker writes to the socket itself.
// The connection only provides the frame headers for that.
type framed interface {
	net.Conn
	// Socket returns the TCP connection that carries the frames, or nil if the broker
	// cannot use it.
	Socket() *net.TCPConn
	// Polled is called when the poller begins to watch the socket. From then on, the
	// connection reads from in, and writes nothing itself. If it has a frame of its own
	// to send, such as the answer to a ping, it calls wake. The broker then calls
	// NextFrame.
	Polled(in io.Reader, wake func())
	// NextFrame appends the header of a frame with n bytes of content to b. But if the
	// connection has a frame of its own to send, NextFrame appends that complete frame,
	// and whole is true. If there is nothing to send, it appends nothing.
	NextFrame(b []byte, n int) (start []byte, whole bool, err error)
	// CloseWrite makes NextFrame return a last frame, which ends the connection.
	CloseWrite() error
}

// maxFrame is the maximum content of a frame, in bytes. A browser gets no part of a
// message before the whole frame has arrived, so frames must not be too large. The output
// that one read from a publisher causes usually fits, and needs one write.
const maxFrame = mem.ReadBuffer

// framedSocket is the polled socket of a framed connection.
type framedSocket struct {
	socket *Socket
	conn   framed
	ended  atomic.Bool // the last frame was written, or is being written

	// These are used only by the goroutine that writes.
	start       []byte   // unwritten part of the header, or of the connection's own frame
	contentLeft int      // how many bytes of the frame's content are not written
	headerBuf   [16]byte // buffer for a header
}

// useFrames makes s the socket of a framed connection.
func (s *Socket) useFrames(conn framed) {
	s.framed = &framedSocket{socket: s, conn: conn}
	conn.Polled(s.framed, func() { s.owner.Outbox().Wake() })
}

// Read reads frames from the socket, for the framed connection. It returns errNoData if
// no data has arrived.
func (f *framedSocket) Read(p []byte) (int, error) {
	n, err := f.socket.raw.Read(p)
	f.socket.full = n == len(p)
	if n == 0 && err == nil {
		err = errNoData
	}
	return n, err
}

// tryRead reads the content of frames into the read buffer, without waiting.
func (f *framedSocket) tryRead(in *mem.Input) (int, error) {
	n, err := f.conn.Read(in.Space(mem.ReadBuffer))
	if err == errNoData {
		err = nil
	}
	if n > 0 && err != nil { // messages before a close frame; the next read returns the error again
		f.socket.full, err = true, nil
	}
	if n == 0 {
		in.Shrink()
	}
	return n, err
}

// tryWrite writes as much of p as the socket takes without waiting, and adds the frame
// headers. If the socket does not take all of p, the outbox later calls tryWrite again
// with the rest. So if a frame is partly written, p begins with the rest of its content.
func (f *framedSocket) tryWrite(p []byte) (n int, err error) {
	for {
		if len(f.start) == 0 && f.contentLeft == 0 { // begin a frame
			size, whole := min(len(p)-n, maxFrame), false
			if f.start, whole, err = f.conn.NextFrame(f.headerBuf[:0], size); err != nil || len(f.start) == 0 {
				return n, err
			}
			if !whole {
				f.contentLeft = size
			}
		}
		if f.contentLeft > len(p)-n {
			return n, nil // the outbox has discarded the rest
		}
		if len(f.start) > 0 {
			write := f.socket.raw.Write
			if f.contentLeft > 0 { // the content follows at once
				write = f.socket.raw.WriteMore
			}
			m, err := write(f.start)
			f.start = f.start[m:]
			if err != nil || len(f.start) > 0 {
				return n, err
			}
		}
		m, err := f.socket.raw.Write(p[n : n+f.contentLeft]) // nothing after a frame of the connection's own
		n += m
		f.contentLeft -= m
		if err != nil || f.contentLeft > 0 {
			return n, err
		}
	}
}

// end writes the last frame, if that was not done before, and closes the socket. No other
// goroutine may be writing.
func (f *framedSocket) end() {
	f.closeWrite()
	f.socket.raw.CloseNow()
}

// closeWrite writes the last frame, if that was not done before. No other goroutine may
// be writing.
func (f *framedSocket) closeWrite() {
	if f.ended.Swap(true) {
		return
	}
	explain(f.conn, f.socket.owner)
	if f.conn.CloseWrite() == nil {
		_, _ = f.tryWrite(nil)
	}
}
