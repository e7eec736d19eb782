package subscriber

import "context"

// sideChecks runs the API requests of a loop that reads, one at a time. Their answers may arrive after
// seconds of messages, and the loop must send its pull requests meanwhile.
type sideChecks struct {
	ended  chan struct{} // nil before the first run, and after stop
	cancel context.CancelFunc
}

// start calls checks in a goroutine, unless the last call is still in progress.
func (s *sideChecks) start(parent context.Context, checks func(context.Context)) {
	if s.ended != nil && !isClosed(s.ended) {
		return
	}
	ctx, cancel := context.WithCancel(parent)
	ended := make(chan struct{})
	s.ended = ended
	s.cancel = cancel
	// Owned by that loop. Ends at the latest with stop, which waits for it.
	go func() {
		defer close(ended)
		defer cancel()
		checks(ctx)
	}()
}

// done returns a channel that is closed when the checks in progress end. It is nil without any.
func (s *sideChecks) done() <-chan struct{} { return s.ended }

func (s *sideChecks) stop() {
	if s.ended != nil {
		s.cancel()
		<-s.ended
		s.ended = nil
	}
}
