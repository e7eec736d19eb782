package search

import (
	"context"
	"sync"
	"time"
)

// SecondAfter is the time without progress after which a second attempt begins. Callers measure the silence once a
// second, so the attempt begins after about 6 s.
const SecondAfter = 5500 * time.Millisecond

// SecondTimeout is the longest time without progress for the second attempt. If both attempts hang, they end at about the
// same time.
const SecondTimeout = maxQueueTime - SecondAfter

// Race is for a server that has sent INFO, and may then be silent during the login or the subscriptions.
//
// A busy server looks like one that has crashed. So the first attempt keeps its place in the server's queue, and one more
// begins after a silence of SecondAfter. The failure of one attempt does not end the other.
type Race[C any] struct {
	// Once turns the second attempt off, as Request.Once does.
	Once bool
	// First must call silent about once a second, with the time since its last progress. ctx also ends when Second has worked.
	First func(ctx context.Context, silent func(time.Duration)) (C, *Failure)
	// Second makes a new connection, up to the same step as First. ctx also ends when First has worked.
	Second func(ctx context.Context) (conn C, ok bool)
	// Discard closes the connection of Second if both have worked.
	Discard func(C)
}

// Run returns the connection of First, or else that of Second, or else the failure of First. It waits for both.
func (r Race[C]) Run(ctx context.Context) (C, *Failure) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	var second C
	var hasSecond bool
	beginSecond := sync.OnceFunc(func() {
		running.Add(1)
		// Owned by this call, which waits for it. Ends with ctx at the latest.
		go func() {
			defer running.Done()
			second, hasSecond = r.Second(ctx)
			if hasSecond {
				cancel()
			}
		}()
	})

	first, failure := r.First(ctx, func(silence time.Duration) {
		if silence >= SecondAfter && !r.Once {
			beginSecond()
		}
	})
	if failure == nil {
		cancel()
	}
	running.Wait()
	switch {
	case hasSecond && failure != nil:
		return second, nil
	case hasSecond:
		r.Discard(second)
	}
	return first, failure
}
