package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"vigil/internal/lab/fault"
	"vigil/internal/protocol/wire"
)

// keepaliveContender returns a client without a library and without a heartbeat. Only the kernel detects a dead
// connection, with the keep-alive settings of dialer. When the connection fails, the client dials again.
func keepaliveContender(name, about string, maxDetection time.Duration, maxDetectionText string, dialer net.Dialer) Contender {
	return bareContender(name, about, maxDetection, maxDetectionText, dialer, "SUB "+Subject+" 1\r\n")
}

// QueueMember returns a client in a queue group, without a library. It detects nothing, so the test shows only what the
// broker does.
func QueueMember() Contender {
	return bareContender("queue-member", "a member of a queue group", 0, "never", net.Dialer{KeepAlive: -1}, "SUB "+Subject+" workers 1\r\n")
}

// bareContender returns a client without a library. It sends subscribe, which is a SUB operation, and reports the messages
// that it receives.
func bareContender(name, about string, maxDetection time.Duration, maxDetectionText string, dialer net.Dialer, subscribe string) Contender {
	join := func(ctx context.Context, p JoinConfig) (Client, error) {
		c := &bareClient{subscribe: subscribe, JoinConfig: p}
		c.dialer, c.onLost = dialer, c.reconnect
		c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
		if err := c.dial(ctx); err != nil {
			c.Close()
			return nil, fmt.Errorf("lab: %s: %w", name, err)
		}
		return c, nil
	}
	return Contender{Name: name, About: about, MaxDetection: maxDetection, MaxDetectionText: maxDetectionText, Kernel: true, Join: join}
}

// The name of the client with TCP_USER_TIMEOUT, and how long its data may stay unacknowledged.
const (
	UserTimeoutName = "user-timeout-2s"
	UserTimeout     = 2 * time.Second
)

// redialInterval is how long the bare client waits between attempts.
const redialInterval = 250 * time.Millisecond

// errNotConnected is returned while a bare client has no connection.
var errNotConnected = errors.New("lab: not connected")

// bareClient is a client without a library. See keepaliveContender.
type bareClient struct {
	// Fixed after construction.
	JoinConfig
	subscribe string // the SUB operation that the client sends
	ctx       context.Context
	cancel    context.CancelFunc

	brokerConn
}

// dial connects and subscribes.
func (c *bareClient) dial(ctx context.Context) error {
	return c.connect(ctx, c.Security, c.Addr, c.subscribe, func() func(*wire.Op) {
		return func(op *wire.Op) {
			if op.Kind == wire.Msg {
				c.received(op.Payload())
			}
		}
	})
}

// reconnect reports the loss, and dials until there is another connection or the client is closed.
func (c *bareClient) reconnect(lost error) {
	c.Report(Event{Kind: EventLost, Cause: errorText(lost), SelfDetected: isTimeout(lost)})
	for c.dial(c.ctx) != nil {
		if fault.Wait(c.ctx, redialInterval) != nil {
			return
		}
	}
	c.Report(Event{Kind: EventConnected})
}

// Publish writes to the current connection. If the connection fails, its reader reports the loss.
func (c *bareClient) Publish(_ context.Context, subject string, data []byte) error {
	s := c.currentConn()
	if s == nil {
		return errNotConnected
	}
	return c.write(s, wire.AppendPub(nil, subject, "", data))
}

func (c *bareClient) Close() { c.cancel(); c.brokerConn.Close() }

// isTimeout reports whether the kernel closed the connection after a timeout. The client itself sets no deadline.
func isTimeout(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout()
}
