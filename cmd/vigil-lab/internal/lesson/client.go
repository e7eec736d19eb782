package lesson

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// dialTimeout is the timeout for connecting.
const dialTimeout = 5 * time.Second

// Client is the client of the lesson, the exercise that the package comment describes. Zero fields have
// defaults.
type Client struct {
	// Scale multiplies all times: with 0.1, the client is ten times faster. 0 means 1.
	Scale float64
	// Send has the types of messages that the client sends after it has connected.
	Send []Type
	// Say is called with each log line, from one goroutine. It may be nil.
	Say func(text string)
	// Sent is called with the type of each sent message, from the same goroutine. It may be nil.
	Sent func(Type)
	// Dial opens the connection. Nil means a dial over TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

func (c Client) withDefaults() Client {
	if c.Scale == 0 {
		c.Scale = 1
	}
	if c.Say == nil {
		c.Say = func(string) {}
	}
	if c.Dial == nil {
		c.Dial = new(net.Dialer).DialContext
	}
	return c
}

// Run connects to the server at address and sends heartbeats until the server is dead or ctx is
// done. It returns a *DeadError if the server does not answer, ErrClosed if it closed the
// connection, a *TypeError if it sent invalid data, or ctx's error.
func (c Client) Run(ctx context.Context, address string) error {
	c = c.withDefaults()
	if err := CheckScale(c.Scale); err != nil {
		return err
	}
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := c.Dial(dialCtx, "tcp", address)
	if err != nil {
		return fmt.Errorf("lesson: connect: %w; is a server running there?", err)
	}
	cfg := clientSchedule(c.Scale)
	l := &messageLoop{conn: conn, endpoint: newEndpoint(cfg, 0, time.Now()), sendTimeout: cfg.Interval, log: c.Say, onSent: c.Sent}
	for _, t := range c.Send {
		if err := l.send(t); err != nil {
			conn.Close()
			return err
		}
	}
	if err = l.run(ctx); errors.Is(err, ErrClosed) {
		c.Say("server terminated")
	}
	return err
}
