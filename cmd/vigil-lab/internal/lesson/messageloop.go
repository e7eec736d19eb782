package lesson

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// messageLoop runs an endpoint on one connection.
type messageLoop struct {
	conn     net.Conn
	endpoint *endpoint
	// sendTimeout is the timeout of a send. A send blocks if the peer does not read.
	sendTimeout time.Duration
	// logLength is set if the length of each message is logged, as in the lesson's server.
	logLength bool
	log       func(text string)
	onSent    func(Type) // called after each sent message; may be nil
}

// readResult is the result of one read.
type readResult struct {
	at    time.Time // when the bytes arrived
	types []Type    // the types of the messages that are now complete
	err   error
}

// run handles messages until the connection ends or ctx is done. Then it closes the connection and
// returns the reason: ctx's error, a *DeadError, a *TypeError, ErrClosed, or a network error.
func (l *messageLoop) run(ctx context.Context) error {
	results, done := make(chan readResult), make(chan struct{})
	var reader sync.WaitGroup
	// read returns when run closes the connection. run waits for it.
	reader.Go(func() { l.read(results, done) })
	defer reader.Wait()
	defer close(done)
	defer l.conn.Close()
	timer := time.NewTimer(time.Until(l.endpoint.nextStep()))
	defer timer.Stop()
	for {
		var todo []action
		select {
		case <-ctx.Done():
			return ctx.Err()
		case r := <-results:
			todo = l.handleRead(r)
		case <-timer.C:
			// If bytes have just arrived, step must know this, or it could report a living peer as
			// dead.
			select {
			case r := <-results:
				todo = l.handleRead(r)
			default:
			}
		}
		if err := l.runActions(append(todo, l.endpoint.step(time.Now())...)); err != nil {
			return err
		}
		timer.Reset(time.Until(l.endpoint.nextStep()))
	}
}

// handleRead passes the result of a read to the endpoint, and returns its actions.
func (l *messageLoop) handleRead(r readResult) (todo []action) {
	if r.err == nil || len(r.types) > 0 {
		l.endpoint.handleBytes(r.at)
	}
	for _, t := range r.types {
		if l.logLength {
			todo = append(todo, action{log: fmt.Sprintf("received %d bytes", MessageSize)})
		}
		todo = append(todo, l.endpoint.handleMessage(t, r.at)...)
	}
	if r.err != nil {
		todo = append(todo, action{err: r.err})
	}
	return todo
}

// runActions runs the actions in order. It stops at the first one that ends the connection, and returns
// its error.
func (l *messageLoop) runActions(todo []action) error {
	for _, d := range todo {
		if d.log != "" {
			l.log(d.log)
		}
		if d.send != 0 {
			if err := l.send(d.send); err != nil {
				return err
			}
		}
		if d.err != nil {
			return d.err
		}
	}
	return nil
}

// send sends a message. It returns an error if the peer does not read within sendTimeout.
func (l *messageLoop) send(t Type) error {
	if err := l.conn.SetWriteDeadline(time.Now().Add(l.sendTimeout)); err != nil {
		return fmt.Errorf("lesson: send %v: %w", t, err)
	}
	if _, err := l.conn.Write(AppendMessage(nil, t)); err != nil {
		return fmt.Errorf("lesson: send %v: %w", t, err)
	}
	if l.onSent != nil {
		l.onSent(t)
	}
	return nil
}

// read reads messages and sends the results to results. It returns after the first error, which is in the
// last result, or when done is closed.
func (l *messageLoop) read(results chan<- readResult, done <-chan struct{}) {
	var d Decoder
	for {
		n, err := l.conn.Read(d.Room())
		r := readResult{at: time.Now()}
		d.Got(n)
		for r.err == nil {
			t, ok, typeErr := d.Next()
			r.err = typeErr
			if typeErr != nil || !ok {
				break
			}
			r.types = append(r.types, t)
		}
		if r.err == nil && err != nil {
			r.err = fmt.Errorf("lesson: receive: %w", err)
			if errors.Is(err, io.EOF) {
				r.err = ErrClosed
			}
		}
		select {
		case results <- r:
		case <-done:
			return
		}
		if r.err != nil {
			return
		}
	}
}
