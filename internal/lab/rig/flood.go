package rig

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/publisher"
)

// flood publishes as fast as the connection allows, to a subject without subscribers.
type flood struct {
	*publisher.Publisher
	Events  EventLog
	payload []byte

	resumed chan struct{} // has a token when there is a connection again
	cancel  context.CancelFunc
	ended   chan struct{}

	bytes   atomic.Int64 // published so far
	Longest atomic.Int64 // the longest Publish, in ns
	failed  atomic.Value // an unexpected error
}

// StartFlood connects to h and publishes until Stop or the end of the test.
func StartFlood(t *testing.T, h *Host, cfg publisher.Config) *flood {
	t.Helper()
	f := &flood{
		payload: bytes.Repeat([]byte("x"), 4096),
		resumed: make(chan struct{}, 1),
		ended:   make(chan struct{}),
	}
	h.AddLog(&f.Events)
	cfg.OnEvent = func(e publisher.Event) {
		f.Events.Add(e)
		if e.Kind == publisher.EventResumed {
			select {
			case f.resumed <- struct{}{}:
			default:
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	var err error
	f.Publisher, err = publisher.Connect(ctx, h.URL(), cfg)
	testenv.Must(t, err)
	ctx, f.cancel = context.WithCancel(context.Background())
	// Owned by the flood; ends with Stop, which waits for it.
	go f.run(ctx)
	t.Cleanup(func() {
		f.Stop()
		_ = f.Close() // unconfirmed messages are not an error here
		if err := f.failed.Load(); err != nil {
			t.Errorf("publishing at full speed: %v", err)
		}
	})
	return f
}

func (f *flood) run(ctx context.Context) {
	defer close(f.ended)
	for {
		began := time.Now()
		err := f.Publish(ctx, "flood", f.payload)
		if took := int64(time.Since(began)); took > f.Longest.Load() {
			f.Longest.Store(took) // only this goroutine writes it
		}
		switch {
		case err == nil:
			f.bytes.Add(int64(len(f.payload)))
		case errors.Is(err, publisher.ErrAwayBufferFull):
			select {
			case <-f.resumed:
			case <-ctx.Done():
				return
			}
		case ctx.Err() != nil:
			return
		default:
			f.failed.Store(err)
			return
		}
	}
}

// Stop stops publishing. The connection stays open.
func (f *flood) Stop() {
	f.cancel()
	<-f.ended
}

// AwaitMore waits until this many more bytes were published.
func (f *flood) AwaitMore(t *testing.T, more int64) {
	t.Helper()
	until := f.bytes.Load() + more
	testenv.Eventually(t, "publishing at full speed", func() bool { return f.bytes.Load() >= until })
}
