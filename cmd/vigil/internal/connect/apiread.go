package connect

import (
	"context"
	"errors"
	"sync"
	"time"

	"vigil/internal/base/wait"
	"vigil/publisher"
)

// repeatReadAfter is the time between two copies of a request in ReadAPI.
const repeatReadAfter = time.Second

// ReadAPI sends a request that changes nothing to the JetStream API, and returns the first answer for which isFinal is
// true. It repeats the request, because a cluster drops or refuses requests while it elects a leader. When the deadline of
// ctx has passed, it returns the latest answer, if there was one.
func ReadAPI(ctx context.Context, pub *publisher.Publisher, subject string, body []byte, isFinal func(answer []byte) bool) ([]byte, error) {
	type result struct {
		reply *publisher.Msg
		err   error
	}
	var running sync.WaitGroup // all goroutines end when ctx is done
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	request := func() {
		reply, err := pub.Request(ctx, subject, body)
		select {
		case results <- result{reply, err}:
		case <-ctx.Done():
		}
	}
	running.Go(func() {
		// Earlier copies stay open: a list takes 4 s if a server is down.
		for ctx.Err() == nil {
			running.Go(request)
			_ = wait.For(ctx, repeatReadAfter)
			_ = pub.Flush(ctx) // on a slow link, the answer may still be arriving
		}
	})
	var latest []byte
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case r := <-results:
			_, isInterrupted := errors.AsType[*publisher.InterruptedError](r.err)
			switch {
			case r.err == nil && isFinal(r.reply.Data):
				return r.reply.Data, nil
			case r.err == nil:
				latest = r.reply.Data
			case !isInterrupted && ctx.Err() == nil:
				return nil, r.err
			}
		}
	}
	if latest != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return latest, nil
	}
	return nil, ctx.Err()
}
