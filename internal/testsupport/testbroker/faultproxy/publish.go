package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"vigil/internal/subject"
	"vigil/internal/wire"
)

// SubjectError is the error for an invalid subject.
type SubjectError = subject.Error

// publisher is the client with which Publish connects to the broker. Its connection does not go through
// the proxy, so faults do not affect it.
type publisher struct {
	lock    chanLock  // guards the fields below
	conn    net.Conn  // nil if not connected
	backend Backend   // the broker at the other end of conn
	used    time.Time // when conn was last used
}

// maxIdle is how long the publisher may leave its connection unused and then use it again. After a longer
// time it makes a new one: the broker may have closed the old one as stale, because the publisher does not
// answer PINGs.
const maxIdle = time.Second

// Publish publishes a message on a connection of its own, which faults do not affect. It returns when the
// broker has routed the message. id is the message's number: 1 for the first message, 2 for the second.
// If the broker is down, the error wraps [ErrDown].
func (p *Proxy) Publish(ctx context.Context, subj string, data []byte) (id int, err error) {
	if err := subject.Check(subj); err != nil {
		return 0, fmt.Errorf("publish: %w", err)
	}
	select {
	case p.publisher.lock <- struct{}{}:
		defer p.publisher.lock.unlock()
	case <-ctx.Done():
		return 0, fmt.Errorf("publish: %w", ctx.Err())
	}
	p.mu.Lock()
	backend := p.backend
	if backend != nil {
		id = p.messages.add(subj, data)
	}
	p.mu.Unlock()
	if backend == nil {
		return 0, fmt.Errorf("publish: %w", ErrDown)
	}
	if err := p.publisher.publish(ctx, backend, p.cfg.Login, subj, data); err != nil {
		return 0, fmt.Errorf("publish: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.messages.lastPublish = time.Now()
	return id, nil
}

// publish sends a message and waits until the broker has routed it.
func (p *publisher) publish(ctx context.Context, backend Backend, login Login, subj string, data []byte) error {
	var text []byte
	if p.conn == nil || p.backend != backend || time.Since(p.used) > maxIdle {
		p.close()
		conn, err := backend.InProcessConn()
		if err != nil {
			return err
		}
		p.conn, p.backend = conn, backend
		connect := wire.DefaultConnect()
		connect.Name, connect.Verbose, connect.Headers = "brokertest", false, true
		connect.User, connect.Pass, connect.AuthToken = login.User, login.Password, login.Token
		text = wire.AppendConnect(text, &connect)
	}
	conn := p.conn // close may set p.conn to nil while the function below runs
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	err := exchange(conn, append(wire.AppendPub(text, subj, "", data), wire.PingLine...))
	hasDeadline := !stop() // then conn cannot be used again
	if hasDeadline || err != nil {
		p.close()
	}
	p.used = time.Now()
	if err != nil {
		return errors.Join(err, ctx.Err())
	}
	return nil
}

// close closes the connection, if there is one.
func (p *publisher) close() {
	if p.conn != nil {
		_ = p.conn.Close()
		p.conn = nil
	}
}

// exchange writes text, which must end with a PING, and reads until the PONG. It returns an error after
// -ERR. It does not answer the broker's PINGs: maxIdle is too short for the broker to close the connection
// as stale.
func exchange(conn net.Conn, text []byte) error {
	written := make(chan error, 1)
	// Write in another goroutine. A write to a pipe waits until the broker reads, and the broker may
	// first wait until we read what it has sent. The goroutine ends before exchange returns.
	go func() {
		_, err := conn.Write(text)
		written <- err
	}()
	err := awaitPong(conn)
	if err != nil {
		_ = conn.Close()
	}
	return errors.Join(err, <-written)
}

// awaitPong reads until a PONG.
func awaitPong(conn net.Conn) error {
	reader := wire.Reader{From: conn, Parser: wire.Parser{Side: wire.FromBroker}}
	var op wire.Op
	for {
		if err := reader.Next(&op); err != nil {
			return err
		}
		switch op.Kind {
		case wire.Pong:
			return nil
		case wire.Err:
			return fmt.Errorf("the broker sent %s", op.Arg)
		}
	}
}
