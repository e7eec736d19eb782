package natsprivate

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"vigil/internal/wire"
)

// The request that the server sends to the first subscription, and the size of its headers and
// payload.
const (
	request     = "HMSG check 1 reply 18 20\r\nNATS/1.0\r\nA: b\r\n\r\nhi\r\n"
	requestSize = 20
)

// rehearsal uses an Input, a Queue and a ReplyRoute as the guard does, and observes the public API
// of nats.go.
type rehearsal struct {
	own, extra *fakeServer
	route      *ReplyRoute
	queue      *Queue // of the subscription at own

	lastMsg atomic.Pointer[nats.Msg] // that the handler has got
	proceed chan struct{}            // the handler returns when it has received a token
}

func rehearse() (err error) {
	r := rehearsal{proceed: make(chan struct{})}
	defer close(r.proceed)
	r.own, err = connectToFake()
	if err != nil {
		return err
	}
	defer r.own.nc.Close()
	r.extra, err = connectToFake()
	if err != nil {
		return err
	}
	defer r.extra.nc.Close()
	r.route = NewReplyRoute(r.extra.nc)
	r.route.SetPreferred(true)
	r.queue, _, err = r.subscribe(r.own.nc)
	if err != nil {
		return err
	}
	// Each step continues from the state that the previous one has left.
	for _, step := range []struct {
		try     func() bool
		failure string
	}{
		{r.tryMark, "Subscribe ignores the guard's subscription IDs"},
		{r.tryPending, "Pending does not count the guard's messages"},
		{r.tryDropped, "Dropped does not count the guard's messages"},
		{r.tryBarrier, "Barrier does not follow the guard's messages"},
		{r.tryRespond, "Respond does not use the guard's connection"},
		{r.tryDenial, "a subscription does not keep its permission violation"},
		{r.tryDrain, "Drain does not follow the guard's messages"},
		{r.finishDrain, "Drain does not close the connection"},
	} {
		works := step.try()
		if !works {
			return errors.New(step.failure)
		}
	}
	return nil
}

// subscribe returns a running queue that gets all messages of a new input.
func (r *rehearsal) subscribe(nc *nats.Conn) (q *Queue, hasEnded func() bool, err error) {
	in, err := Subscribe(nc, "check", func(in *Input, batch []*nats.Msg, _ bool) {
		in.queue.Add(batch, Replies{Route: r.route, HasAll: true})
	})
	if err != nil {
		return nil, nil, err
	}
	q = NewQueue(in, nil)
	in.Sub.SetClosedHandler(func(string) { q.Wake() })
	in.Start()
	var ended atomic.Bool
	// Owned by the rehearsal. Ends with the subscription.
	go func() {
		q.Run(r.handle)
		ended.Store(true)
	}()
	return q, ended.Load, nil
}

func (r *rehearsal) handle(msg *nats.Msg) {
	r.lastMsg.Store(msg)
	<-r.proceed
}

// deliver sends n requests, and waits until they have left nats.go's list.
func (r *rehearsal) deliver(n int64) bool {
	in := r.queue.own
	goal := in.merged.Load() + n
	for range n {
		r.own.send(request)
	}
	return eventually(func() bool { return in.merged.Load() == goal && in.backlog() == 0 })
}

func (r *rehearsal) hasPending(n int) bool {
	messages, bytes, err := r.queue.own.Sub.Pending()
	return err == nil && messages == n && bytes == n*requestSize
}

func (r *rehearsal) tryMark() bool {
	MarkAsExtra(r.extra.nc)
	_, err := r.extra.nc.SubscribeSync("mark")
	return err == nil && r.extra.awaitText(fmt.Sprintf(" %d\r\n", int64(wire.SecondSIDs+1)))
}

// tryPending leaves two messages in the queue.
func (r *rehearsal) tryPending() bool {
	isDelivered := r.deliver(2)
	return isDelivered && r.hasPending(2)
}

func (r *rehearsal) tryDropped() bool {
	r.queue.SetLimits(2, noLimit)
	isDelivered := r.deliver(1)
	dropped, _ := r.queue.own.Sub.Dropped()
	return isDelivered && dropped == 1
}

// tryBarrier lets the handler finish both messages. The barrier must pass once, and only after
// them.
func (r *rehearsal) tryBarrier() bool {
	var passes atomic.Int64
	err := r.own.nc.Barrier(func() { passes.Add(1) })
	// This message is dropped. It follows the barrier, so it shows that the barrier has left
	// nats.go's list.
	isDelivered := r.deliver(1)
	if err != nil || !isDelivered || passes.Load() > 0 {
		return false
	}
	r.proceed <- struct{}{}
	r.proceed <- struct{}{}
	return eventually(func() bool { return passes.Load() == 1 && r.hasPending(0) })
}

func (r *rehearsal) tryRespond() bool {
	for _, server := range []*fakeServer{r.extra, r.own} {
		r.route.Use(server.nc)
		err := r.lastMsg.Load().Respond(nil)
		if err != nil || !server.awaitText("PUB reply ") {
			return false
		}
	}
	return true
}

func (r *rehearsal) tryDenial() bool {
	r.own.send("-ERR 'Permissions Violation for Subscription to \"check\"'\r\n")
	return eventually(func() bool { return r.queue.own.Denial() != nil })
}

// tryDrain starts a drain that must wait for a message. No event shows that it waits. So three
// later drains serve as the clock: they have no message, and must end first. A slow machine cannot
// make that fail.
func (r *rehearsal) tryDrain() bool {
	isDelivered := r.deliver(1)
	err := r.own.nc.Drain()
	if !isDelivered || err != nil || !r.own.awaitText("UNSUB ") {
		return false
	}
	for range 3 {
		hasEnded := r.drainIdleQueue()
		if !hasEnded {
			return false
		}
	}
	return r.queue.own.Sub.IsValid()
}

// finishDrain waits until the drain has closed the connection. Its last Flush takes a timer from
// nats.go's pool. That must not happen later, because it would crash a program whose next test uses
// testing/synctest. In older releases, Close does not prevent that Flush.
func (r *rehearsal) finishDrain() bool {
	r.proceed <- struct{}{}
	// This ends the subscription at once. The drain itself would check it only after 100 ms.
	_ = r.queue.own.Sub.AutoUnsubscribe(1)
	return eventually(r.own.nc.IsClosed)
}

func (r *rehearsal) drainIdleQueue() bool {
	q, hasEnded, err := r.subscribe(r.extra.nc)
	if err == nil {
		err = q.own.Sub.Drain()
	}
	return err == nil && eventually(hasEnded)
}
