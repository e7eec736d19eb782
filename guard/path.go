package guard

import (
	"bytes"
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

// handshake has what the guard observes while nats.go logs in. Only the goroutine that logs in changes it.
type handshake struct {
	firstLine []byte      // the server's first line, as far as it has arrived
	hasLine   bool        // the first line is complete, or is no INFO
	info      search.Info // from that line
	lastWrite time.Time   // the last write of a login ends with a PING
}

// observeInfo is called with the data that nats.go reads, until the first line is complete. With TLSHandshakeFirst or
// a WebSocket, that line is no INFO: queryServer then gets client_ip from nats.go, and the port stays unknown.
func (c *conn) observeInfo(data []byte) {
	h := &c.handshake
	h.firstLine = append(h.firstLine, data...)
	mayContinue := len(h.firstLine) <= search.MaxInfo && bytes.HasPrefix(h.firstLine, []byte("I"))
	if mayContinue && !bytes.Contains(data, []byte("\n")) {
		return
	}
	info, _ := search.ParseInfo(h.firstLine) // nats.go reports an INFO that is not valid
	h.firstLine, h.hasLine = nil, true
	h.info = info
	c.addInfo(info)
	c.identify(info.ID, info.Cluster)
}

func (c *conn) addInfo(info search.Info) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.path.AddInfo(info.Port, info.ClientIP)
}

// observeLogin records the round trip of the PING that ends the login. It is the only PING that never waits for
// messages.
func (c *conn) observeLogin() {
	if sent := c.handshake.lastWrite; !sent.IsZero() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.path.AddPong(sent, time.Now())
	}
}

// knownPath returns a copy of c.path.
func (c *conn) knownPath() liveness.Path {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.path
}

// maxIdleRTT limits idleRTT. If all PONGs took longer, the reason was a busy server and not the distance.
const maxIdleRTT = time.Second

// idleRTT returns the round trip to the server when no data is queued, or 0 if it is not known yet.
func (c *conn) idleRTT() time.Duration { return min(c.knownPath().MinRTT, maxIdleRTT) }
