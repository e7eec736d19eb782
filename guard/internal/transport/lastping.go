package transport

import (
	"bytes"
	"io"
	"sync"
	"time"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/client/liveness"
	"vigil/internal/wire"
)

// maxAlertSize is more than the record of a TLS alert has with any cipher.
const maxAlertSize = 128

// lastPing follows the messages that are unconfirmed at the program's Close. Only its PONG proves
// that the server has handled them. A FIN does not: a server that stops sends one, too, and so does
// a load balancer that has lost its server.
//
// TLS must encrypt the PING before nats.go closes it. But nats.go holds its lock then, and the
// socket may be full. So lastPing keeps all further writes, and the transport sends them later.
type lastPing struct {
	tail []byte // of the last read; owned by nats.go's reader

	mu sync.Mutex

	// Guarded by mu.
	unsent []byte // the PING, and then TLS's last alert
	pong   <-chan struct{}
}

// encodeLocked writes the PING to stream, which passes it on to keep. nats.go has forgotten its
// unanswered PINGs by now, and PONGs have no numbers. So there is one PING more than can be
// unanswered: among that many PONGs, at least one is new.
func (p *lastPing) encodeLocked(stream io.Writer, flushes *natsprivate.Flushes, maxUnanswered int) {
	pings := maxUnanswered + 1
	_, _ = stream.Write(bytes.Repeat([]byte(wire.PingLine), pings)) // keep cannot fail
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pong = flushes.ExpectPongsLocked(pings)
}

func (p *lastPing) keep(b []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsent = append(p.unsent, b...)
}

// keepTail returns how much of a read nats.go may get now. It gets the rest from readTail.
//
// If TLS 1.2 has the server's last alert in its buffer, it returns the PONG together with io.EOF.
// nats.go then ignores the PONG.
func (p *lastPing) keepTail(data []byte) (n int) {
	n = max(1, len(data)-maxAlertSize)
	p.tail = bytes.Clone(data[n:])
	return n
}

// readTail reads one byte, so that TLS gets no more than the record that it needs.
func (p *lastPing) readTail(b []byte) (n int) {
	n = copy(b, p.tail[:1])
	p.tail = p.tail[n:]
	return n
}

// send does not wait. The caller must end the socket later.
//
// The FIN follows the PING at once. Until the server sees it, the connection gets its share of a
// queue group's messages, and nats.go drops those.
func (p *lastPing) send(socket liveness.Socket) (pong <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	unsent := p.unsent
	_ = socket.SetWriteDeadline(time.Time{})
	// Ends at the latest with the socket.
	go func() {
		_, _ = socket.Write(unsent) // after an error, nats.go's read fails, too
		liveness.SendFIN(socket.Conn)
	}()
	return p.pong
}
