package connect

import (
	"context"
	"errors"
	"time"

	"vigil/internal/overdue"
	"vigil/publisher"
)

// repeatReadAfter is the time between two copies of a request in ReadAPI.
const repeatReadAfter = time.Second

// ReadAPI sends a request that changes nothing to the JetStream API, and returns the first answer for which isFinal is
// true. It repeats the request, because a cluster drops or refuses requests while it elects a leader. When the deadline of
// ctx has passed, it returns the latest answer, if there was one.
func ReadAPI(ctx context.Context, pub *publisher.Publisher, subject string, body []byte, isFinal func(answer []byte) bool) ([]byte, error) {
	var latest []byte
	request := overdue.Request{Conn: pub, Silence: repeatReadAfter, Pause: repeatReadAfter}
	request.Send = func(ctx context.Context) ([]byte, error) {
		reply, err := pub.Request(ctx, subject, body)
		if err != nil {
			return nil, err
		}
		return reply.Data, nil
	}
	request.IsFinal = func(answer []byte, err error) bool {
		if err != nil {
			_, isInterrupted := errors.AsType[*publisher.InterruptedError](err)
			return !isInterrupted
		}
		latest = answer
		return isFinal(answer)
	}
	answer, err := request.Repeat(ctx)
	switch {
	case err == nil || ctx.Err() == nil:
		return answer, err
	case latest != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return latest, nil
	}
	return nil, ctx.Err()
}
