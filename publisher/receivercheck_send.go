package publisher

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"vigil/internal/client"
	"vigil/internal/client/clienterr"
	"vigil/internal/wire"
)

// pendingResult lets PublishSync wait until a message was received. It is nil without Config.NeedReceiver, and for Publish.
type pendingResult struct {
	subject string
	outcome chan error // gets one result; has a buffer for it, so that the sender never waits
}

// await returns nil when the message was received, or the reason why it was not.
func (r *pendingResult) await(ctx context.Context) error {
	if r == nil {
		return nil
	}
	select {
	case err := <-r.outcome:
		if err == nil {
			return nil
		}
		return clienterr.Doing("publisher", "publish "+r.subject, err)
	case <-ctx.Done():
		return clienterr.Doing("publisher", "publish "+r.subject+": not received yet", ctx.Err())
	}
}

// newTrackedMsg copies its arguments. If subject itself were kept, every caller of Publish would have to allocate it on the
// heap, even without NeedReceiver.
func newTrackedMsg(subject string, header, data []byte) *trackedMsg {
	both, n := slices.Concat(header, data), len(header)
	return &trackedMsg{subject: strings.Clone(subject), header: both[:n:n], data: both[n:], done: func(error) {}}
}

// publish sends a message and keeps a copy in the tracker. If the tracker is full, it waits for space until ctx ends.
func (c *receiverCheck) publish(ctx context.Context, subject string, header, data []byte, receipt *client.Receipt) (*pendingResult, error) {
	m := newTrackedMsg(subject, header, data)
	var result *pendingResult
	if receipt != nil {
		outcome := make(chan error, 1)
		m.receipt, m.done = receipt, func(err error) { outcome <- err }
		result = &pendingResult{m.subject, outcome}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if mayBeOnStored := c.storedBytes > 0; c.isFinishing && !mayBeOnStored { // OnStored may publish until the end
		return nil, cmp.Or(c.p.client.Err(), ErrClosed)
	}
	if !c.started {
		if _, err := c.p.client.SubscribeOr(c.prefix+"*", "", c.receive, c.onRefused); err != nil {
			return nil, err
		}
		c.started = true
		// The goroutines belong to the Publisher. They end when the client closes; takeLeft waits for them.
		c.goroutines.Go(c.run)
		if c.p.cfg.OnStored != nil {
			c.goroutines.Go(c.callOnStored)
		}
	}
	if c.refusal != nil && c.refusalConn >= c.p.client.Stats().Connections { // a refusal on an earlier connection does not count
		return nil, c.refusal
	}
	for c.mustWait(m) {
		if err := c.awaitChange(ctx); err != nil {
			return nil, err
		}
	}
	if !c.tracker.add(m) { // resend sends m after the earlier messages
		return result, nil
	}
	if err := c.send(ctx, m); err != nil {
		c.tracker.markReceived(m) // only removes m from the tracker: it was not received, but the caller gets the error
		return nil, err
	}
	return result, nil
}

// mustWait reports whether publish must wait before it adds m. The caller holds mu.
func (c *receiverCheck) mustWait(m *trackedMsg) bool {
	kept := c.tracker.bytes + c.storedBytes
	if kept > 0 && kept+m.size() > c.maxBytes { // one message always fits, however large it is
		return true
	}
	// In an outage, Publish must not wait for the window, so the tracker holds the message.
	return (c.isResending || c.tracker.isWindowFull(m.subject)) && c.p.client.Connected()
}

// send passes a message to the client, and waits if its send queue is full. The caller holds mu, so that sendNumber is
// set before an answer is handled. send unlocks mu only while it waits.
func (c *receiverCheck) send(ctx context.Context, m *trackedMsg) error {
	defer c.wakeUp()
	reply := c.replyOf(m)
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		number, space, err := c.p.client.Offer(m.subject, reply, m.header, m.data, m.receipt)
		if err != nil {
			return err
		}
		if space == nil { // the message was queued
			m.sendNumber = number
			return nil
		}
		c.mu.Unlock()
		c.p.client.AwaitSpace(ctx, space)
		c.mu.Lock()
	}
}

func (c *receiverCheck) replyOf(m *trackedMsg) string {
	return c.prefix + strconv.FormatUint(m.number, 36)
}

// requeue is the client's Config.OnRequeue. It keeps the order of each stream's messages.
func (c *receiverCheck) requeue(cl client.Queue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cl.SetStreamSubjects(c.p.streams.subjects())
	if !c.tracker.resends {
		return
	}
	cl.Prepend(func(finished int64) (messages []byte) {
		for _, m := range c.tracker.takeUnanswered(finished) {
			messages = wire.AppendHPub(messages, m.subject, c.replyOf(m), m.header, m.data) // each has an ID
		}
		return messages
	})
	c.wakeUp()
}
