package transport

import (
	"bytes"
	"io"
	"net"
	"sync"
	"time"

	"vigil/guard/internal/natsprivate"
	"vigil/internal/wire"
)

// alertTimeout limits the write of TLS's last alert. The server has just read all earlier data.
const alertTimeout = 200 * time.Millisecond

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
	size   int    // of the PING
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
	p.size = len(p.unsent)
	p.pong = flushes.ExpectPongsLocked(pings)
}

func (p *lastPing) keep(b []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsent = append(p.unsent, b...)
}

// exchange sends the PING, and returns the result of await. The caller must then end the socket.
func (p *lastPing) exchange(socket net.Conn, await func(pong <-chan struct{}) bool) bool {
	p.mu.Lock()
	ping, alert, pong := p.unsent[:p.size], p.unsent[p.size:], p.pong
	p.mu.Unlock()

	_ = socket.SetWriteDeadline(time.Time{})
	// Ends at the latest with the socket. If the write fails, so does nats.go's read.
	go socket.Write(ping)
	isAnswered := await(pong)
	if isAnswered && len(alert) > 0 {
		_ = socket.SetWriteDeadline(time.Now().Add(alertTimeout))
		_, _ = socket.Write(alert)
	}
	return isAnswered
}
