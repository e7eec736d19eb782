package guard

import (
	"bytes"
	"errors"

	"vigil/internal/client/liveness"
)

// hasLimitError reports whether data of a login has an -ERR for a connection limit. A full nats-server sends it before the
// TLS handshake, and nats.go then reports only that the handshake has failed.
func hasLimitError(data []byte) bool {
	_, text, found := bytes.Cut(data, []byte("-ERR "))
	return found && liveness.IsConnectionLimit(errors.New(string(text)))
}

// yieldIfRefused closes the second line if a connection limit makes nats.go's login on c fail. nats.go's next attempt
// then finds the place free.
func (g *guard) yieldIfRefused(c *conn) {
	g.mu.Lock()
	nc := g.nc
	g.mu.Unlock()
	if nc == nil {
		return
	}
	// nats.go holds its lock from the dial to the end of the login, so this waits for the result. No handler gets that error.
	err := nc.LastError()
	if liveness.IsConnectionLimit(err) || c.isServerFull.Load() {
		g.yieldSecondLine()
	}
}
