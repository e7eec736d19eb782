package overdue

import (
	"context"
	"sync"
	"time"

	"vigil/connection"
)

// Request is a request that may be sent several times, because a cluster drops or refuses requests during an election.
type Request struct {
	Conn Conn
	Send func(context.Context) ([]byte, error)
	// IsFinal is called with the result of each copy, in the goroutine of Repeat.
	IsFinal func(answer []byte, err error) bool
	// The next copy follows after Silence without an answer, or Pause after an answer that is not final.
	Silence, Pause time.Duration
}

// Repeat returns the first final result, or the cause of ctx. Earlier copies stay open, so a late answer counts.
func (r Request) Repeat(ctx context.Context) ([]byte, error) {
	type result struct {
		number int
		answer []byte
		err    error
	}
	var copies sync.WaitGroup // they end with ctx
	defer copies.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	for number, open := 0, 0; ctx.Err() == nil; number++ {
		if open == 0 || r.Conn.Status().State != connection.StateReconnecting { // copies would only pile up
			open++
			copies.Go(func() {
				answer, err := r.Send(ctx)
				select {
				case results <- result{number, answer, err}:
				case <-ctx.Done():
				}
			})
		}
		waiting, endWait := context.WithCancel(ctx)
		stop := AfterFunc(r.Conn, r.Silence, endWait)
		for waiting.Err() == nil {
			select {
			case <-waiting.Done():
			case got := <-results:
				if ctx.Err() == nil && r.IsFinal(got.answer, got.err) {
					stop()
					endWait()
					return got.answer, got.err
				}
				open--
				if got.number == number || open == 0 {
					time.AfterFunc(r.Pause, endWait)
				}
			}
		}
		stop()
		endWait()
	}
	return nil, context.Cause(ctx)
}
