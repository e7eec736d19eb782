package repeat

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"
)

// outcome is the end of one attempt.
type outcome[T any] struct {
	value       T
	err         error // the panic, if the function has not returned; nil after runtime.Goexit
	hasReturned bool
	started     time.Time
}

// attempt calls f and sends its outcome, unless over is closed first.
func attempt[T any](ctx context.Context, f func(context.Context) (T, error), outcomes chan<- outcome[T], over <-chan struct{}) {
	var o outcome[T]
	defer func() {
		if p := recover(); p != nil {
			cause, isError := p.(error)
			if !isError {
				cause = fmt.Errorf("%v", p)
			}
			o.err = fmt.Errorf("%w\n\n%s", cause, debug.Stack())
		}
		select {
		case outcomes <- o:
		case <-over:
			o.raise() // there is no caller any more, and a panic must not be hidden
		}
	}()
	o.started = time.Now()
	o.value, o.err = f(ctx)
	o.hasReturned = true
}

// raise continues a panic or a runtime.Goexit of the attempt in this goroutine.
func (o outcome[T]) raise() {
	if o.hasReturned {
		return
	}
	if o.err != nil {
		panic(o.err)
	}
	runtime.Goexit()
}
