package websocket

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"
)

// Upgrade opens a WebSocket connection to a hub on conn. It is for the field WebSocket of
// [vigil/broker.LeafRemote]. The caller sets deadlines on conn, and closes it after an error.
func Upgrade(conn net.Conn, hub *url.URL) (net.Conn, error) {
	u := url.URL{Scheme: hub.Scheme, Host: hub.Host, Path: "/" + hub.Path}
	buffered, _, err := ws.Dialer{}.Upgrade(conn, u.JoinPath("leafnode"))
	if err != nil {
		return nil, fmt.Errorf("websocket: upgrade: %w", err)
	}
	var source io.Reader = conn
	if buffered != nil { // the first frames have arrived with the HTTP response
		source = io.MultiReader(io.LimitReader(buffered, int64(buffered.Buffered())), conn)
	}
	c := &hubConn{Conn: conn}
	c.frames = wsutil.Reader{Source: bufio.NewReader(source), State: ws.StateClientSide, OnIntermediate: c.handleControl}
	return c, nil
}

// hubConn is the client's side of a WebSocket connection, as a stream of bytes.
type hubConn struct {
	net.Conn

	// Owned by the caller of Read.
	frames    wsutil.Reader
	inMessage bool

	writing sync.Mutex // held while a frame is written, because Read answers ping frames
	frame   bytes.Buffer
}

// Read reads the payload of the hub's messages.
func (c *hubConn) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		if c.inMessage {
			if n, err = c.frames.Read(p); err == io.EOF { // only the message has ended
				c.inMessage, err = false, nil
			}
			continue
		}
		var header ws.Header
		if header, err = c.frames.NextFrame(); err == nil && header.OpCode.IsControl() {
			err = c.handleControl(header, &c.frames)
		} else {
			c.inMessage = err == nil
		}
	}
	return n, err
}

func (c *hubConn) handleControl(header ws.Header, r io.Reader) error {
	payload := make([]byte, header.Length) // at most 125 bytes: the reader has checked the header
	if _, err := io.ReadFull(r, payload); err != nil {
		return err
	}
	switch header.OpCode {
	case ws.OpPing:
		_ = c.writeFrame(ws.OpPong, payload) // the hub may have left, and its last messages must still be read
	case ws.OpClose:
		_, reason := ws.ParseCloseFrameData(payload)
		return fmt.Errorf("websocket: the hub has closed the connection: %q", reason)
	}
	return nil
}

// Write sends p as one message.
func (c *hubConn) Write(p []byte) (int, error) {
	if err := c.writeFrame(ws.OpBinary, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (c *hubConn) writeFrame(op ws.OpCode, payload []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	header := ws.Header{Fin: true, OpCode: op, Masked: true, Mask: ws.NewMask(), Length: int64(len(payload))}
	c.frame.Reset()
	_ = ws.WriteHeader(&c.frame, header) // a bytes.Buffer does not fail
	start := c.frame.Len()
	c.frame.Write(payload)
	ws.Cipher(c.frame.Bytes()[start:], header.Mask, 0)
	_, err := c.Conn.Write(c.frame.Bytes())
	return err
}
