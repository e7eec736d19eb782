package publisher

import (
	"context"
	"errors"
	"time"

	"vigil/internal/client"
	"vigil/internal/failover/repeat"
	"vigil/internal/protocol/jsapi"
)

// Repeat runs call, and runs it again while there is no result: after wait, after twice that, and then every four times
// that. Earlier attempts continue, and the first result wins. So a request survives the death of a responder, or of any
// server of a cluster:
//
//	reply, err := publisher.Repeat(ctx, pub, 250*time.Millisecond, func(ctx context.Context) (*publisher.Msg, error) {
//		return pub.Request(ctx, "price.of", []byte("apples"))
//	})
//
// Use it only if a second or late execution does no harm. Do not use it for Store, which repeats by itself: each attempt
// would get another message ID. Give ctx a deadline, and choose wait above the usual time of the call. If wait is 0 or
// less, call runs once.
//
// An error of call is a result, except for ErrNoResponders, ErrAwayBufferFull, ErrDropped, an *InterruptedError, a timeout,
// and a temporary *JetStreamError. If ctx ends, errors.Is finds both its error and the latest of those. A call that has
// failed may still have been executed. Repeats wait while the connection is lost, and end when pub is closed.
//
// Attempts run concurrently. Repeat cancels their context when it returns, and does not wait for them, so do not change
// their data afterwards. If call panics, Repeat panics with an error that has the value and the stack. If Repeat has
// already returned, that panic ends the program.
//
// If all attempts of a call have failed, it is repeated within 1 s. If its first attempt fails within wait, it sleeps for
// that whole second after each error, as a plain loop does. With a timeout below 12 s, its last sleep may be shorter.
//
// All other repeats need the budget of pub, and wait while answers show that the service has a queue. n calls make at
// most 5n + 4 attempts, plus 2 a second, plus those of the plain loop. A service that pauses, or always needs longer than
// wait, must work off the repeats.
// The field Repeats of [Publisher.Stats] counts them.
func Repeat[T any](ctx context.Context, pub *Publisher, wait time.Duration, call func(context.Context) (T, error)) (T, error) {
	return repeat.Do(ctx, &pub.repeater, repeatConn{pub.client}, wait, call)
}

// repeatConn is a repeat.Conn.
type repeatConn struct{ *client.Client }

func (c repeatConn) State() repeat.State {
	switch {
	case c.Connected():
		return repeat.Connected
	case c.Err() != nil:
		return repeat.Closing
	}
	return repeat.Lost
}

func (c repeatConn) ErrClosed() error { return c.Err() }

func (repeatConn) IsTemporary(err error) bool {
	if e, ok := errors.AsType[*JetStreamError](err); ok {
		return jsapi.IsTemporary(e)
	}
	_, isInterrupted := errors.AsType[*InterruptedError](err)
	return isInterrupted || errors.Is(err, ErrNoResponders) || errors.Is(err, ErrAwayBufferFull) || errors.Is(err, ErrDropped)
}
