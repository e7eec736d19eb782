//go:build slow

package access

import (
	"context"
	"errors"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
)

// A client is a connection that never reconnects. A PONG, not a timeout, shows that something did not happen.
// After a refused login, Conn is nil, and nats.go returns errors as for a closed connection.
type client struct {
	*nats.Conn
	errorArrived chan struct{}
}

func connect(t *testing.T, url string, login nats.Option) *client {
	c := &client{errorArrived: make(chan struct{}, 1)}
	onError := func(*nats.Conn, *nats.Subscription, error) {
		select {
		case c.errorArrived <- struct{}{}:
		default:
		}
	}
	conn, err := nats.Connect(url, login, nats.NoReconnect(), nats.Timeout(testenv.Patience), nats.ErrorHandler(onError))
	if err == nil {
		c.Conn = conn
		t.Cleanup(conn.Close)
	}
	return c
}

// flush waits for a PONG, or until the connection is closed.
func (c *client) flush() { _ = c.FlushTimeout(testenv.Patience) }

func (c *client) isConnected() bool { return c.FlushTimeout(testenv.Patience) == nil }

// The usual outcomes of try.
const (
	succeeded = "ok"
	denied    = "denied"
)

// try runs an operation, and returns its outcome. A permissions violation cancels the operation.
func (c *client) try(operation func(context.Context) error) string {
	c.flush()
	earlier := c.LastError()
	isDenied := func() bool {
		err := c.LastError()
		return err != earlier && errors.Is(err, nats.ErrPermissionViolation)
	}
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	done := make(chan error)
	go func() { done <- operation(ctx) }() // ctx ends it, and the loop waits for it
	for {
		select {
		case <-c.errorArrived:
			if isDenied() {
				cancel()
			}
		case err := <-done:
			c.flush()
			switch {
			case isDenied():
				return denied
			case err != nil:
				return err.Error()
			}
			return succeeded
		}
	}
}

// send publishes a message whose payload is its subject, and waits until the server has routed it.
func (c *client) send(subject, reply string) string {
	return c.try(func(context.Context) error {
		return c.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Data: []byte(subject)})
	})
}

func (c *client) mustSend(t *testing.T, subject string) {
	t.Helper()
	outcome := c.send(subject, "")
	if outcome != succeeded {
		t.Fatalf("publish to %s: %s", subject, outcome)
	}
}

func (c *client) request(subject, payload string) string {
	return c.try(func(ctx context.Context) error {
		_, err := c.RequestWithContext(ctx, subject, []byte(payload))
		return err
	})
}

// A subscription stays empty if it is denied, or if its client is not connected.
type subscription struct {
	client   *client
	subject  string
	messages chan *nats.Msg
}

func (c *client) subscribe(subject string) subscription {
	s := subscription{c, subject, make(chan *nats.Msg, 4096)}
	_, _ = c.ChanSubscribe(subject, s.messages)
	c.flush()
	return s
}

// drain removes and returns the messages that the server has routed so far.
func (s subscription) drain() (messages []*nats.Msg) {
	s.client.flush()
	for len(s.messages) > 0 {
		messages = append(messages, <-s.messages)
	}
	return messages
}
