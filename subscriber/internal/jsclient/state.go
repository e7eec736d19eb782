package jsclient

import (
	"strconv"
	"strings"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// RequestState requests the state of the consumer with this name and number, and does not wait. The
// consumer must have made a delivery. The caller must repeat a request that gets no answer.
func (c *Client) RequestState(consumer string, generation uint64) {
	subject := c.apiSubject(jsapi.ConsumerInfoOf(c.host.StreamName(), consumer))
	_, _ = c.conn.Offer(subject, c.stateReply(generation, time.Now()), nil, nil, nil)
}

// ParseState returns the state in an answer to RequestState, and the time of that request. It
// returns nil for any other message, and for the empty state of a starting server.
func (c *Client) ParseState(op *wire.Op, generation uint64) (*jsapi.Consumer, time.Time) {
	suffix, isState := strings.CutPrefix(string(op.Subject), c.statePrefix(generation))
	elapsed, err := strconv.ParseInt(suffix, 10, 64)
	if !isState || err != nil {
		return nil, time.Time{}
	}
	consumer := new(jsapi.Consumer)
	err = decodeAnswer(op.Payload(), consumer)
	if err != nil || consumer.Delivered.IsZero() {
		return nil, time.Time{}
	}
	return consumer, c.epoch.Add(time.Duration(elapsed))
}

// stateReply includes the time, because an answer may arrive after the next request.
func (c *Client) stateReply(generation uint64, now time.Time) string {
	return c.statePrefix(generation) + strconv.FormatInt(int64(now.Sub(c.epoch)), 10)
}

func (c *Client) statePrefix(generation uint64) string {
	return c.inbox + stateToken + strconv.FormatUint(generation, 10) + "-"
}
