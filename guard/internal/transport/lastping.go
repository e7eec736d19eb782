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

// lastPing follows the messages that are unconfirmed at the program's Close. Only its PONG proves
// that the server has handled them. A FIN does not: a server that stops sends one, too, and so does
// a load balancer that has lost its server.
//
// TLS must encrypt the PING before nats.go closes it. But nats.go holds its lock then, and the
// socket may be full. So lastPing keeps all further writes, and the transport sends them later.
type lastPing struct {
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
