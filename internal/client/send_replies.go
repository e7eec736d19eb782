package client

import (
	"context"
	"slices"
)

// Reply publishes the answer to a request, as Publish does. While the second line delivers, the answer is sent there:
// the server in use may be dead. It can then overtake messages that were published before.
func (cl *Client) Reply(ctx context.Context, subject string, header, payload []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	isQueued := cl.offerReply(subject, header, payload)
	if isQueued {
		return nil
	}
	return cl.Publish(ctx, subject, "", header, payload)
}

// offerReply queues a message on the second line, if that delivers and can take the message.
func (cl *Client) offerReply(subject string, header, payload []byte) bool {
	c := cl.replyLine.Load()
	if c == nil {
		return false
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	n := len(subject) + len(header) + len(payload) + pubOverhead
	isAccepted := int64(len(header)+len(payload)) <= c.info.MaxPayload && (len(header) == 0 || c.info.Headers) && len(subject) < longSub
	if cl.replyLine.Load() != c || cl.closing || !isAccepted || c.replies.size >= cl.cfg.OutBuffer {
		return false
	}
	before := c.replies.size
	c.replies.addMessage(n, subject, "", header, payload)
	cl.counters.outMessages++
	cl.counters.outBytes += int64(c.replies.size - before)
	c.wakeWriter()
	return true
}

// awaitReplies waits until the second line has no unconfirmed replies, or has ended.
func (cl *Client) awaitReplies(ctx context.Context) error {
	return cl.await(ctx, func() bool {
		c := cl.second
		return c == nil || c.replies.size == 0 && c.tracker.unconfirmed().Messages == 0
	})
}

// setReplyLine makes Reply use c, or ends that.
func (cl *Client) setReplyLine(c *conn, isOn bool) {
	if !isOn {
		c = nil
	}
	cl.replyLine.Store(c)
}

// takeBackReplies queues the replies that c has not sent for the connection in use. c has ended. mu is held.
func (cl *Client) takeBackReplies(c *conn) {
	cl.replyLine.CompareAndSwap(c, nil)
	for _, ch := range slices.Backward(c.replies.chunks) {
		cl.out.pushFront(ch)
	}
	c.replies = outQueue{}
	cl.wakeWriter()
}
