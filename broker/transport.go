package broker

import (
	"errors"
	"net"
	"os"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/broker/internal/outbox"
)

// transport is one client's connection. There are two implementations. socket is for sockets
// on Linux: the poller watches them, and no method except drain waits. plainTransport is for
// any other net.Conn: one goroutine reads from it, and another writes while output is queued.
type transport interface {
	outbox.Conn

	// interrupt ends the reading, as if the client had closed its side.
	interrupt()
	// drain reads and discards data until the client has closed its side, or until the
	// deadline. It is called after the last regular read.
	drain(until time.Time)
	// closeWrite ends the output: the client sees EOF after it. If the connection cannot end
	// one direction only, closeWrite closes both.
	closeWrite() error
	// close closes both directions, and wakes goroutines that read or write.
	close() error
}

// plainTransport is a transport for any net.Conn. Writing to a net.Conn may wait. So tryWrite
// writes nothing, and the goroutine of CallWritable writes all output.
type plainTransport struct {
	net.Conn
	client *client
	// size is how many bytes the next read asks for. It is small if little data arrives,
	// because a read keeps its buffer while it waits for data.
	size int
}

// read waits for data and reads it into the read buffer.
func (t *plainTransport) read(in *mem.Input) (int, error) {
	space := in.Space(max(t.size, mem.MinBuffer))
	n, err := t.Read(space)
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

func (t *plainTransport) TryWrite([]byte) (int, error) { return 0, nil }

// interrupt sets a deadline in the past, so that a read in progress fails.
func (t *plainTransport) interrupt() { _ = t.SetReadDeadline(time.Unix(1, 0)) }

func (t *plainTransport) close() error {
	t.client.explain(t.Conn)
	return t.Close()
}

// explain passes the reason for closing the client to a connection that can send it, such
// as a WebSocket.
func (c *client) explain(conn net.Conn) {
	if conn, ok := conn.(interface{ Explain(reason string) }); ok {
		c.setReason(closing.Finished) // no effect if there is a reason already
		conn.Explain(string(c.reason))
	}
}

// CallWritable starts a goroutine that writes, which may take long. The goroutine is owned by
// the client. It ends when everything is written or the connection fails, and Shutdown waits
// for it.
func (t *plainTransport) CallWritable(bool) {
	t.client.broker.wg.Go(func() { t.client.Out.ResumeWriting(t.write) })
}

// writeChunk is the size of one write to the connection. If it takes longer than the
// write deadline, the client is closed as a slow consumer.
const writeChunk = 32 << 10

// write writes at most writeChunk bytes, and waits until the connection takes them.
func (t *plainTransport) write(p []byte) (int, error) { return t.Write(p[:min(len(p), writeChunk)]) }

func (t *plainTransport) drain(until time.Time) {
	if t.SetReadDeadline(until) != nil {
		return
	}
	b := mem.Get(mem.ReadBuffer)
	defer mem.Put(b)
	for drained := 0; drained <= closing.MaxDrained; {
		n, err := t.Read(b[:cap(b)])
		if err != nil {
			return
		}
		drained += n
	}
}

func (t *plainTransport) closeWrite() error {
	t.client.explain(t.Conn)
	if half, ok := t.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return t.Close()
}

func isTimeout(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
