package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// SubjectError is the error for an invalid subject.
type SubjectError = subject.Error

// publisher is the client with which Publish connects to the broker. Its connection does not go through
// the proxy, so faults do not affect it.
type publisher struct {
	lock    chanLock       // guards the fields below
	conn    *publisherConn // nil if not connected
	backend Backend        // the broker at the other end of conn
}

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
	if p.conn == nil || p.backend != backend || p.conn.hasEnded() {
		p.close()
		conn, err := backend.InProcessConn()
		if err != nil {
			return err
		}
		p.conn = newPublisherConn(conn)
		p.backend = backend
		connect := wire.DefaultConnect()
		connect.Name = "brokertest"
		connect.Verbose = false
		connect.Headers = true
		connect.User, connect.Pass, connect.AuthToken = login.User, login.Password, login.Token
		text = wire.AppendConnect(text, &connect)
	}
	err := p.conn.exchange(ctx, wire.AppendPub(text, subj, "", data))
	if err != nil {
		p.close()
		return errors.Join(err, ctx.Err())
	}
	return nil
}

// close closes the connection, if there is one. The caller must hold the lock.
func (p *publisher) close() {
	if p.conn != nil {
		p.conn.close()
		p.conn = nil
	}
}
