package subscriber

import (
	"time"

	"vigil/internal/wire"
)

// readBatch collects the messages of one socket read for a subscription. Owned by the connection's reader.
type readBatch struct {
	blocks   []*block     // the last one is being filled
	ranges   []blockRange // the contents of blocks, for msgQueue.put
	received int64        // messages of all reads, for MaxMessages
}

// shrinkAbove is the length of a queue above which saving memory matters more than reusing it. A million small messages
// would take about 400 MB in reusable blocks.
const shrinkAbove = 1 << 16

// receive is called by the connection's reader for each message. The reader reuses the memory of op.
func (s *Subscription) receive(op *wire.Op) {
	s.collect(op, len(op.Reply) > 0 && s.subscriber.client.IsFromSpare())
}

func (s *Subscription) collect(op *wire.Op, isFromSpare bool) {
	in := &s.readBatch
	if in.received >= s.opts.maxMessages {
		return // it was in flight when the broker received the UNSUB
	}
	in.received++
	if len(in.blocks) == 0 {
		s.subscriber.subsInRead = append(s.subscriber.subsInRead, s)
		in.blocks = append(in.blocks, newBlock(0))
	}
	for !in.blocks[len(in.blocks)-1].add(op, isFromSpare) {
		in.blocks = append(in.blocks, newBlock(min(len(in.blocks), blockSizes-1)))
	}
}

// queueRead is called by the connection's reader after every read. It queues the messages that the read brought.
func (s *Subscriber) queueRead() {
	for i, sub := range s.subsInRead {
		sub.queueRead()
		s.subsInRead[i] = nil
	}
	s.subsInRead = s.subsInRead[:0]
}

// queueRead queues the messages of one read. If the queue is full, it pauses reading or drops messages, as the
// options of the subscription require.
func (s *Subscription) queueRead() {
	in, q := &s.readBatch, s.queue
	if queued, _, _ := q.size(); queued > shrinkAbove {
		for i, b := range in.blocks {
			in.blocks[i] = b.shrink()
		}
	}
	for _, b := range in.blocks {
		in.ranges = append(in.ranges, blockRange{b, 0, len(b.entries)})
	}
	rest, dropped := q.put(in.ranges)
	if len(rest) > 0 {
		if n := countMessages(s.pauseReading(rest)); n > 0 {
			dropped += n
			q.countDropped(n)
		}
	}
	if dropped > 0 {
		s.dropReporter.add(dropped)
	}
	q.release(in.blocks)
	in.ranges, in.blocks = emptied(in.ranges), emptied(in.blocks)
	if in.received >= s.opts.maxMessages {
		s.endWith(nil, true)
		if s.reader == nil { // the last message may have arrived before the client knew the maximum
			_ = s.subscriber.client.Unsubscribe(s.sid, 0) // an error means that the client is closed
		}
	}
}

// pauseReading blocks the connection's reader until the messages in rest fit into the queue, or the allowed time is
// over. It returns the messages that did not fit.
func (s *Subscription) pauseReading(rest []blockRange) []blockRange {
	began := time.Now()
	defer func() { s.subscriber.pausedFor.Add(int64(time.Since(began))) }()
	for now := began; len(rest) > 0 && !s.queue.hasOverflowed(); {
		d := s.pauseAllowed(now, began)
		if d <= 0 || s.subscriber.ctx.Err() != nil {
			break
		}
		next := &rest[0].block.entries[rest[0].from]
		s.queue.awaitSpace(s.subscriber.ctx, next.cost(), d)
		before := now
		now = time.Now()
		s.subscriber.pauseBudget.spend(now.Sub(before))
		rest, _ = s.queue.put(rest)
	}
	return rest
}

// countMessages returns the number of messages in batch.
func countMessages(batch []blockRange) int {
	n := 0
	for _, s := range batch {
		n += s.to - s.from
	}
	return n
}

// pauseAllowed returns how long the reader may still be blocked, if it has been blocked since began.
func (s *Subscription) pauseAllowed(now, began time.Time) time.Duration {
	switch s.opts.overflow {
	case pauseBriefly:
		return s.subscriber.pauseBudget.remaining(now)
	case pauseUpTo:
		return s.opts.maxPause - now.Sub(began)
	}
	return 0
}
