package load

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"time"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"
)

const webSocketScheme = "ws://"

// webSocket is a WebSocket connection that can be used like a TCP connection: message boundaries do not matter.
type webSocket struct {
	net.Conn
	frames wsutil.Reader
	inside bool // the current message is not read completely
}

func dialWebSocket(ctx context.Context, url string) (net.Conn, error) {
	dialer := ws.Dialer{Timeout: SetupTimeout}
	nc, early, _, err := dialer.Dial(ctx, url)
	if err != nil {
		return nil, err
	}
	in := io.Reader(nc)
	if early != nil { // the broker's first message arrived together with the handshake
		b, _ := early.Peek(early.Buffered())
		in = io.MultiReader(bytes.NewReader(bytes.Clone(b)), nc)
	}
	return &webSocket{Conn: nc, frames: wsutil.Reader{Source: bufio.NewReaderSize(in, 64<<10), State: ws.StateClientSide}}, nc.SetDeadline(time.Time{})
}

// Read reads the payload of the broker's messages. In these rounds, brokers send no control frames.
func (s *webSocket) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil {
		if !s.inside {
			if _, err := s.frames.NextFrame(); err != nil {
				return 0, err
			}
			s.inside = true
		}
		if n, err = s.frames.Read(p); err == io.EOF {
			s.inside, err = false, nil
		}
	}
	return n, err
}

// Write sends p as one message. WebSocket clients must mask their data. The mask here is zero, which does not change the
// data and costs the load generator nothing. The broker has the same work as with any other mask.
func (s *webSocket) Write(p []byte) (int, error) {
	header := ws.Header{Fin: true, OpCode: ws.OpBinary, Masked: true, Length: int64(len(p))}
	var frame bytes.Buffer
	if err := ws.WriteHeader(&frame, header); err != nil {
		return 0, err
	}
	buffers := net.Buffers{frame.Bytes(), p}
	if _, err := buffers.WriteTo(s.Conn); err != nil {
		return 0, err
	}
	return len(p), nil
}
