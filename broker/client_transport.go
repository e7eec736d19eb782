package broker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/outbox"
	"vigil/broker/internal/transport"
)

// This file has the methods of [transport.Owner]: the calls from a connection to its client.

func (c *client) Outbox() *outbox.Queue { return &c.Out }

func (c *client) Go(f func()) { c.broker.wg.Go(f) }

func (c *client) CloseReason() closing.Reason {
	c.setReason(closing.Finished) // no effect if there is a reason already
	return c.reason
}

func (c *client) Addresses() (local net.Addr, remote string) { return c.broker.Addr(), c.remote }

func (c *client) SendInfo(afterHandshake bool) {
	if afterHandshake {
		c.tlsFirst.Store(true)
	}
	c.sendInfo()
}

func (c *client) WakeAt(at time.Time) { c.Watch.WakeAt(at) }

func (c *client) Negotiated(err error) {
	switch {
	case err == nil:
		c.Watch.Heard()
		c.startChecks()
	case errors.Is(err, transport.ErrPortCheck):
		c.setReason(closing.ReadReason(err)) // as without TLS
	default:
		c.setReason(closing.TLSFailed)
		c.logTLSFailure(err)
	}
}

func (c *client) CleanUpSoon() { c.cleanUpSoon(nil) }

// mayUseTLS reports whether a client may or must use TLS.
func (c *client) mayUseTLS(s *settings) bool { return s.cfg.TLS != nil && c.connType == TypeStandard }

// logTLSFailure logs a warning, unless there were too many. If the client has only
// disconnected during the handshake, the record has the level Info.
func (c *client) logTLSFailure(err error) {
	b, level := c.broker, slog.LevelInfo
	if !transport.IsDisconnect(err) {
		allowed := b.clients.warnings.Allow("failed TLS handshakes")
		if allowed {
			level = slog.LevelWarn
		}
	}
	if b.log.Enabled(context.Background(), level) {
		b.log.Log(context.Background(), level, "TLS handshake failed", "client", c.ID, "remote", c.remote, "error", err)
	}
}
