package publisher

import (
	"context"
	"strings"
	"time"

	"vigil/internal/jsapi"
)

// addSubjects records that a stream holds these subjects, so that even the first message waits for its answer. c may be nil.
func (c *receiverCheck) addSubjects(stream string, subjects ...string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range subjects {
		c.tracker.addSubject(stream, strings.Clone(s))
	}
}

// subjectsTimeout is how long the answer to requestSubjects counts. The tracker asks again sooner, but a slow API
// would answer that request late, too.
const subjectsTimeout = 16 * time.Second

// requestSubjects requests the subjects of a stream for the tracker.
func (c *receiverCheck) requestSubjects(name string) {
	// The goroutine belongs to the Publisher. It ends when the answer is overdue, or the client closes; takeLeft waits for it.
	c.goroutines.Go(func() {
		ctx, cancel := c.p.client.WithAnswerTimeout(context.Background(), subjectsTimeout)
		defer cancel()
		reply, err := c.p.Request(ctx, jsapi.StreamInfoOf(name), nil)
		if err != nil {
			return // tracker.expire returns the stream again later
		}
		var stream jsapi.Stream
		if err := jsapi.Decode(reply.Data, &stream); err != nil && !jsapi.Is(err, jsapi.ErrNoStream) {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.tracker.setSubjects(name, stream.Config.Subjects)
	})
}
