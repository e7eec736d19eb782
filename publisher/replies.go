package publisher

import (
	"context"
	"errors"
	"iter"

	"vigil/internal/client"
	"vigil/internal/client/clienterr"
)

// ErrTooManyReplies: the replies to one request arrived faster than the loop over Replies read them. The queue holds
// 65,536 replies or 64 MiB. Later replies are lost.
var ErrTooManyReplies = errors.New("the queue of replies was full, and some were dropped; read them faster")

// Replies sends a request as RequestMsg does, and returns an iterator over all replies, in the order in which they
// arrive. The request is sent when a range loop over the iterator starts. A second range loop sends it again.
//
// The loop ends
//
//   - when you leave it;
//   - with the error of ctx when ctx ends. The client does not know how many replies will come. So give ctx a deadline,
//     or cancel it when there has been no reply for long enough;
//   - with ErrNoResponders at once if there are no subscribers;
//   - with ErrTooManyReplies, ErrClosed, or an error of PublishMsg.
//
// Together with an error, the reply is nil. If the connection is lost, the loop continues, but replies may be missing.
func (p *Publisher) Replies(ctx context.Context, m *Msg) iter.Seq2[*Msg, error] {
	return func(yield func(*Msg, error) bool) {
		q := newReplyQueue()
		receipt := &client.Receipt{Request: ctx}
		reply, err := p.register(openRequest{subject: m.Subject, receipt: receipt, replies: q})
		if err != nil {
			yield(nil, err)
			return
		}
		defer p.unregister(reply)
		if _, err := p.send(ctx, m.Subject, reply, m.Header, m.Data, receipt); err != nil {
			yield(nil, err)
			return
		}
		for {
			a, err := p.nextReply(ctx, q)
			if err != nil {
				yield(nil, clienterr.Doing("publisher", "request "+m.Subject, err))
				return
			}
			if !yield(a.msg, a.err) || a.err != nil {
				return
			}
		}
	}
}

// nextReply waits for the next reply in q. If ctx has ended, it still returns the queued replies first.
func (p *Publisher) nextReply(ctx context.Context, q *replyQueue) (answer, error) {
	for {
		a, ok, overflowed := q.take()
		switch {
		case ok:
			return a, nil
		case overflowed:
			return answer{}, ErrTooManyReplies
		}
		select {
		case <-q.ready:
			continue
		case <-ctx.Done():
		case <-p.client.Done():
		}
		if a, ok, _ := q.take(); ok {
			return a, nil
		}
		if err := ctx.Err(); err != nil {
			return answer{}, err
		}
		return answer{}, p.client.Err()
	}
}
