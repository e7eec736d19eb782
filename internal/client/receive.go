package client

import (
	"sync/atomic"

	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// Lines selects when a subscription is also made at a second server.
type Lines = merge.Lines

// The values of Lines. OnDoubt needs Config.SecondLine.
const OnDoubt, Always, OnLeave = merge.OnDoubt, merge.Always, merge.OnLeave

// receiver has the subscriptions, and passes their messages to the handlers.
type receiver struct {
	*core
	delivery delivery
	silence  *liveness.SilenceTimer // of the own line; it wakes the supervisor
	mayDoubt atomic.Bool            // a subscription may need a spare line, so the readers move silence

	// Guarded by mu.
	subs       registry
	published  ownMessages
	protection merge.Protection
}

func newReceiver(co *core) *receiver {
	rx := &receiver{core: co, silence: liveness.NewSilenceTimer(func() { signal(co.wake) })}
	rx.delivery.mu = make(fairMutex, 1)
	rx.delivery.resetMerges()
	return rx
}

// reportNews makes the supervisor compare the lines soon.
func (rx *receiver) reportNews() {
	rx.delivery.hasNews.Store(true)
	signal(rx.wake)
}
