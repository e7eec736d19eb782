package broker

import (
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/stale"
	"vigil/internal/failover"
)

// This file connects a client with package stale, which decides when it gets a PING and when it is stale.

// startChecks begins to send PINGs, and the time for the client's first operation.
func (c *client) startChecks() { c.Watch.Start(c.broker.settings.Load().loginTimeout()) }

// SendPing implements [stale.Conn].
func (c *client) SendPing(line []byte) { c.Out.SendFirst(line) }

// TCP implements [stale.Conn].
func (c *client) TCP() failover.TCP { return c.conn.TCP() }

// publisherSilence is the time after which nats-server, with its defaults, closes a silent client.
const publisherSilence = 6 * time.Minute

// AllowedSilence implements [stale.Conn]. Some libraries, such as PHP's, read only while the program waits for a message.
// Their next write to a closed connection would succeed, and the message would be lost.
func (c *client) AllowedSilence() time.Duration {
	cfg := c.broker.cfg()
	hasDefaultPings := cfg.PingInterval == defaultPingInterval && cfg.PingMax == defaultPingMax
	if !hasDefaultPings || c.Watch.AwaitsFirstOp() || c.CountSubs() > 0 {
		return 0
	}
	return publisherSilence
}

// SuspicionChanged implements [stale.Conn].
func (c *client) SuspicionChanged() { c.AnnounceSuspicion() }

// CloseFor implements [stale.Conn].
func (c *client) CloseFor(cause stale.Cause) {
	switch {
	case cause == stale.NoAnswer:
		c.closeWithErr(closing.TextStale, closing.StaleConnection)
	case cause == stale.HostGone:
		c.hostGone.Store(true)
		c.closeWithErr(closing.TextStale, closing.StaleConnection)
	case cause == stale.Expired:
		_, text := c.identity.Load().user.expiry()
		c.closeWithErr(text, closing.UserExpired)
	case c.broker.settings.Load().logins != nil: // the first operation is late, and had to be a login
		c.closeWithErr(closing.TextAuthTimeout, closing.AuthTimeout)
	default:
		c.close(closing.AuthTimeout)
	}
}

// setExpiry schedules the end of the connection for the time when the user of id expires.
func (c *client) setExpiry(id *identity) {
	if id.user != nil {
		at, _ := id.user.expiry()
		c.Watch.ExpireAt(at)
	}
}
