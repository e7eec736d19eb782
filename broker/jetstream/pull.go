package jetstream

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"
)

// pullQueue has the pull requests that a consumer has not completed. If there are several, each
// gets one message in turn.
type pullQueue struct{ requests []*pullRequest }

// pullRequest is a client's request for messages.
type pullRequest struct {
	reply []byte // the messages are sent to this subject
	// remaining is the number of messages that the client still wants. If limitBytes is set, these
	// messages may have at most remainingBytes bytes in total.
	remaining, remainingBytes int
	limitBytes                bool
	// noWait ends the request when there are no more messages. But if expires is set, the request
	// still waits for its first message.
	noWait bool
	// expires is the time at which the request ends, or 0.
	expires int64
	// heartbeat is the interval of heartbeats while the client gets no messages, or 0.
	// nextHeartbeat is the time of the next one.
	heartbeat     time.Duration
	nextHeartbeat int64
	delivered     bool // the client has received at least one message
	// client is the ID of the client that subscribed to reply at the time clientCheckedAt, or 0
	// without a subscriber.
	client          uint64
	clientCheckedAt int64
}

// pullOptions is the payload of a pull request.
type pullOptions struct {
	Batch     int           `json:"batch"`
	Expires   time.Duration `json:"expires"`
	MaxBytes  int           `json:"max_bytes"`
	NoWait    bool          `json:"no_wait"`
	Heartbeat time.Duration `json:"idle_heartbeat"`

	// The following fields are for priority groups, which are not supported.
	Group    json.RawMessage `json:"group"`
	MinAck   json.RawMessage `json:"min_ack_pending"`
	MinNew   json.RawMessage `json:"min_pending"`
	Pin      json.RawMessage `json:"id"`
	Priority json.RawMessage `json:"priority"`
}

func (r *pullOptions) usesPriorityGroups() bool {
	return !isEmpty(r.Group) || !isEmpty(r.MinAck) || !isEmpty(r.MinNew) || !isEmpty(r.Pin) || !isEmpty(r.Priority)
}

// parsePullOptions parses the payload of a pull request: a JSON object, a number of messages, or
// nothing for one message. problem describes an invalid option, "" means none.
func parsePullOptions(payload []byte) (r pullOptions, problem string) {
	r.Batch = 1
	payload = bytes.TrimSpace(payload)
	if len(payload) == 0 {
		return r, ""
	}
	if payload[0] != '{' {
		n, err := strconv.Atoi(string(payload))
		if err == nil {
			r.Batch = max(n, 1)
		}
		return r, ""
	}
	if err := json.Unmarshal(payload, &r); err != nil {
		return r, err.Error()
	}
	r.Batch = max(r.Batch, 1)
	switch {
	case r.Heartbeat > 0 && r.Heartbeat > r.Expires/2:
		return r, "heartbeat value too large"
	case r.usesPriorityGroups():
		return r, "priority groups are not supported"
	}
	return r, ""
}

// handlePullRequest adds a pull request to the queue, or answers it with an error.
func (c *consumer) handlePullRequest(env *consumerEnv, reply, payload []byte) {
	refuse := func(status string, args ...any) { env.out.status(reply, fmt.Sprintf(status, args...), "") }
	if c.config.DeliverSubject != "" {
		refuse("409 Consumer is push based")
		return
	}
	r, problem := parsePullOptions(payload)
	c.lastActive = env.now
	switch limits := &c.config; { // a request within the limits is added below
	case problem != "":
		refuse("400 Bad Request - %s", problem)
		return
	case limits.MaxRequestBatch > 0 && r.Batch > limits.MaxRequestBatch:
		refuse("409 Exceeded MaxRequestBatch of %d", limits.MaxRequestBatch)
		return
	case exceeds(r.Expires, limits.MaxRequestExpires):
		refuse("409 Exceeded MaxRequestExpires of %v", limits.MaxRequestExpires)
		return
	case exceeds(r.MaxBytes, limits.MaxRequestMaxBytes):
		refuse("409 Exceeded MaxRequestMaxBytes of %v", limits.MaxRequestMaxBytes)
		return
	case len(c.pull.requests) >= limits.MaxWaiting:
		if c.pull.removeUnsubscribed(env); len(c.pull.requests) < limits.MaxWaiting {
			break // the request is accepted
		}
		// A client that expects heartbeats gets no error: it would send the next request at once.
		// Without an answer, it first waits for heartbeats.
		if r.Heartbeat == 0 {
			refuse("409 Exceeded MaxWaiting")
		}
		return
	}
	added := &pullRequest{reply: bytes.Clone(reply), remaining: r.Batch, remainingBytes: r.MaxBytes, limitBytes: r.MaxBytes > 0, noWait: r.NoWait, heartbeat: r.Heartbeat}
	if r.Expires > 0 {
		added.expires = after(env.now, r.Expires)
	}
	if r.Heartbeat > 0 {
		added.nextHeartbeat = after(env.now, r.Heartbeat)
	}
	c.pull.requests = append(c.pull.requests, added)
}

// pendingHeaders returns headers with the number of messages and bytes that the request could still
// have received.
func (r *pullRequest) pendingHeaders() string {
	return fmt.Sprintf("Nats-Pending-Messages: %d\r\nNats-Pending-Bytes: %d\r\n", r.remaining, r.remainingBytes)
}

// nextReceiver returns the reply subject and the client of the first request that can get a message
// of size bytes. It removes the requests before this one: they are expired, have no subscriber, or
// accept fewer bytes. reply is nil if no request is left.
func (p *pullQueue) nextReceiver(env *consumerEnv, size int, needsAck bool) (reply []byte, client uint64) {
	for len(p.requests) > 0 {
		r := p.requests[0]
		if r.clientCheckedAt != env.now {
			r.client, r.clientCheckedAt = env.findSubscriber(r.reply, needsAck), env.now
		}
		switch {
		case r.client == 0: // the client has disconnected or unsubscribed
		case r.expires > 0 && r.expires <= env.now:
			env.out.status(r.reply, "408 Request Timeout", r.pendingHeaders())
		case r.limitBytes && size > r.remainingBytes:
			env.out.status(r.reply, "409 Message Size Exceeds MaxBytes", r.pendingHeaders())
		default:
			if r.limitBytes {
				r.remainingBytes -= size
			}
			return r.reply, r.client
		}
		p.requests = p.requests[1:]
	}
	return nil, 0
}

// messageSent must be called after a message was sent to the first request. It removes a complete
// request, and moves an incomplete one to the end of the queue.
func (p *pullQueue) messageSent(env *consumerEnv) {
	r := p.requests[0]
	r.remaining--
	r.delivered = true
	if r.heartbeat > 0 {
		r.nextHeartbeat = after(env.now, r.heartbeat)
	}
	switch {
	case r.remaining > 0 && (!r.limitBytes || r.remainingBytes > 0):
		if len(p.requests) > 1 {
			p.requests = append(p.requests[1:], r)
		}
		return
	case r.remaining == 0 && r.limitBytes && r.remainingBytes > 0: // the client may wait for more bytes
		env.out.status(r.reply, "409 Batch Completed", r.pendingHeaders())
	}
	p.requests = p.requests[1:]
}

// expireRequests ends the requests that are expired. atEnd is set if the consumer has reached the
// end of the stream: expireRequests then also ends requests with noWait. To the other requests, it
// sends the heartbeats that are due. It returns the time of its next call.
func (p *pullQueue) expireRequests(env *consumerEnv, c *consumer, atEnd bool) (next int64) {
	next = math.MaxInt64
	remaining := p.requests[:0]
	for _, r := range p.requests {
		switch {
		case r.expires > 0 && r.expires <= env.now:
			env.out.status(r.reply, "408 Request Timeout", r.pendingHeaders())
			c.lastActive = env.now
			continue
		case atEnd && r.noWait && (r.expires == 0 || r.delivered):
			env.out.status(r.reply, "404 No Messages", "")
			c.lastActive = env.now
			continue
		}
		if r.heartbeat > 0 {
			if r.nextHeartbeat <= env.now {
				env.out.status(r.reply, "100 Idle Heartbeat", c.heartbeatHeaders())
				r.nextHeartbeat = after(env.now, r.heartbeat)
			}
			next = min(next, r.nextHeartbeat)
		}
		if r.expires > 0 {
			next = min(next, r.expires)
		}
		remaining = append(remaining, r)
	}
	clear(p.requests[len(remaining):])
	p.requests = remaining
	return next
}

// heartbeatHeaders returns headers with the sequences of the last delivery. A client that has not
// received this delivery knows that it has missed messages.
func (c *consumer) heartbeatHeaders() string {
	return fmt.Sprintf("Nats-Last-Consumer: %d\r\nNats-Last-Stream: %d\r\n", c.delivered.consumer, c.delivered.stream)
}

// removeUnsubscribed removes the requests whose reply subject has no subscriber any more.
func (p *pullQueue) removeUnsubscribed(env *consumerEnv) {
	remaining := p.requests[:0]
	for _, r := range p.requests {
		if env.findSubscriber(r.reply, false) != 0 {
			remaining = append(remaining, r)
		}
	}
	clear(p.requests[len(remaining):])
	p.requests = remaining
}

// endRequests ends all requests. It sends a status such as "409 Consumer Deleted" to their clients.
func (p *pullQueue) endRequests(env *consumerEnv, status string) {
	for _, r := range p.requests {
		env.out.status(r.reply, status, r.pendingHeaders())
	}
	p.requests = nil
}
