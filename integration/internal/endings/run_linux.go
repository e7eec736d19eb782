package endings

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
)

const (
	allSubjects    = "test.*"
	plainSubject   = "test.plain"
	ownSubject     = "test.own" // of the program's subscription
	requestSubject = "test.request"
)

// client is the driver for one kind of client. It records accepted messages and events in the accounts of its run.
type client interface {
	subscribe(ctx context.Context) error
	unsubscribe() error
	publish(ctx context.Context, subject, reply string, message int) error
	request(ctx context.Context, message int) error
	flush(ctx context.Context) error
	reconnect(ctx context.Context) error
	// end drains or closes the client, and then closes its sockets, as the exit of a process does.
	end(ctx context.Context, how action) error
	// awaitReports returns when the accounts are complete.
	awaitReports()
}

// responder sends a message as the reply to a received one.
type responder func(ctx context.Context, message int) error

// run is one execution of a program.
type run struct {
	// Fixed after construction.
	t       *testing.T
	program program
	site    *site
	began   time.Time

	// Owned by the test's goroutine.
	isAfterFault bool
	answered     map[int]int

	// Guarded by mu, as are the contents of the accounts.
	mu          sync.Mutex
	accounts    []*account
	lastMessage int
	received    map[int]responder
	transcript  []byte
}

func play(t *testing.T, p program, at *site, connect func(*run) client) outcome {
	r := &run{t: t, program: p, site: at, began: time.Now(), answered: map[int]int{}, received: map[int]responder{}}
	defer r.locked(func() { t.Logf("transcript:%s", r.transcript) })
	c := connect(r)
	o := outcome{answered: r.answered}
	for _, s := range p.steps {
		r.log(s.String())
		began := time.Now()
		err := r.take(c, s)
		o.endTook = time.Since(began)
		if err != nil {
			r.log(fmt.Sprint(s, ": ", err))
		}
		mayFail := r.isAfterFault || s.action == drain || s.action == closeClient
		if err != nil && !mayFail {
			t.Fatalf("%v has failed without a fault: %v", s, err)
		}
	}
	r.log("exit")
	c.awaitReports()
	r.site.finish()
	o.arrivals = r.site.arrivals()
	r.log(fmt.Sprint("the server has ", keys(o.arrivals)))
	r.locked(func() {
		o.received = slices.Sorted(maps.Keys(r.received))
		for _, a := range r.accounts {
			o.accounts = append(o.accounts, *a)
		}
	})
	return o
}

// timeout limits a step. After a fault, a step may never succeed, and no rule depends on its success.
func (r *run) timeout() time.Duration {
	switch {
	case !r.isAfterFault:
		return testenv.Patience
	case r.site.isUp():
		return 4 * time.Second
	}
	return 300 * time.Millisecond
}

func (r *run) take(c client, s step) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), r.timeout())
	defer cancel()
	r.isAfterFault = r.isAfterFault || s.action.isFault()
	switch s.action {
	case subscribe:
		return c.subscribe(ctx)
	case unsubscribe:
		return c.unsubscribe()
	case publish:
		return publishAll(ctx, c, plainSubject, s.messages)
	case echo:
		return publishAll(ctx, c, ownSubject, s.messages)
	case request:
		return r.request(ctx, c, s.messages[0])
	case respond:
		return r.respond(ctx, c, s.messages[0], s.messages[1])
	case flush:
		return c.flush(ctx)
	case reconnect:
		return c.reconnect(ctx)
	case drain, closeClient:
		return c.end(ctx, s.action)
	case sleep:
		time.Sleep(s.length) // moves the next step against the heartbeat
	case stop:
		r.awaitMessagesInFlight()
		r.site.stop()
	case kill:
		r.site.kill()
	case crash:
		r.site.crash()
	case restart:
		r.site.restart()
	}
	return nil
}

func publishAll(ctx context.Context, c client, subject string, messages []int) error {
	for _, n := range messages {
		if err := c.publish(ctx, subject, "", n); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) request(ctx context.Context, c client, message int) error {
	err := c.request(ctx, message)
	if err == nil {
		r.answered[message] = r.site.arrivals()[message]
	}
	return err
}

func (r *run) respond(ctx context.Context, c client, request, reply int) error {
	if err := c.publish(ctx, ownSubject, plainSubject, request); err != nil {
		return err
	}
	var send responder
	err := await(ctx, func() bool {
		r.locked(func() { send = r.received[request] })
		return send != nil
	})
	if err != nil {
		return err
	}
	return send(ctx, reply)
}

// awaitMessagesInFlight precedes a stop, in which the server could confirm a message after it has closed the witness.
func (r *run) awaitMessagesInFlight() {
	var inFlight []int
	for _, s := range r.program.steps {
		if s.action == stop {
			break
		}
		inFlight = append(inFlight, s.messages...)
		if s.action == reconnect { // may lose them
			inFlight = nil
		}
	}
	testenv.Eventually(r.t, "the messages before the stop", func() bool { return len(without(inFlight, keys(r.site.arrivals()))) == 0 })
}

func await(ctx context.Context, holds func() bool) error {
	testenv.Poll(func() bool { return holds() || ctx.Err() != nil })
	return ctx.Err()
}

// payload returns the data of a message that the program is about to send. It ends with the message's number.
func (r *run) payload(message int) []byte {
	r.locked(func() { r.lastMessage = message })
	return fmt.Appendf(nil, "%*d", r.program.size, message)
}

func numberOf(payload []byte) int {
	n, _ := strconv.Atoi(string(bytes.TrimSpace(payload))) // no message has the number 0, so a damaged one is lost
	return n
}

func (r *run) open(a account) *account {
	r.locked(func() { r.accounts = append(r.accounts, &a) })
	return &a
}

// recordSend records the result of a call that sends a message, and returns it.
func (r *run) recordSend(a *account, message int, err error) error {
	if err == nil {
		r.locked(func() { a.accepted = append(a.accepted, message) })
	}
	return err
}

func (r *run) recordReceipt(payload []byte, send responder) {
	r.locked(func() { r.received[numberOf(payload)] = send })
}

func (r *run) onEvent(a *account) func(connection.Event) {
	return func(e connection.Event) {
		r.log(fmt.Sprintf("    %s: %v [Unconfirmed: %d]", a.name, e, e.Unconfirmed.Messages))
		r.locked(func() { a.events = append(a.events, event{e, r.lastMessage}) })
	}
}

func (r *run) awaitClosed(a *account) {
	testenv.Eventually(r.t, "EventClosed of "+a.name, func() (isClosed bool) {
		r.locked(func() { isClosed = indexOf(a.events, connection.EventClosed) >= 0 })
		return isClosed
	})
}

func (r *run) log(line string) {
	r.locked(func() { r.transcript = fmt.Appendf(r.transcript, "\n%6.3f %s", time.Since(r.began).Seconds(), line) })
}

func (r *run) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}
