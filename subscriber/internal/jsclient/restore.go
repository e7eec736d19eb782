package jsclient

import (
	"context"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
)

const (
	// restoreWatchTime is how long a stream must stay as it is to show that no restore runs.
	restoreWatchTime = 2 * time.Second
	// emptyPollInterval is short, because the first message of a new stream waits for the next look.
	emptyPollInterval = 250 * time.Millisecond
)

// checkRestore returns ErrInRestore if a restore still fills the stream, and the reader must wait for it.
// consumer is the durable one, or nil.
func (s *Source) checkRestore(ctx context.Context, caller Caller, stream *jsapi.Stream, consumer *jsapi.Consumer) error {
	if consumer != nil {
		return s.checkAhead(ctx, caller, stream, consumer)
	}
	hasPosition := s.Client.host.HasPosition()
	switch {
	case stream.MayBeInRestore() && (hasPosition || stream.Cluster.Name != ""):
		// A cluster lists the consumers of a backup only afterwards. One that is created before with such a name may never answer.
		return s.watchGrowth(ctx, caller, stream)
	case stream.MayAwaitRestore() && hasPosition && stream.Config.Retention != jsapi.Interest:
		// A new interest stream would drop its messages meanwhile.
		return s.watchEmpty(ctx, caller, stream)
	}
	return nil
}

// checkAhead returns ErrInRestore if the consumer is ahead of its stream only because a restore still runs.
func (s *Source) checkAhead(ctx context.Context, caller Caller, stream *jsapi.Stream, consumer *jsapi.Consumer) error {
	switch {
	case !consumer.IsAheadOf(stream):
		return nil
	case consumer.IsInRestoreOf(stream) && stream.EndsWithOlderMessage():
		return ErrInRestore
	case stream.MayBeInRestore(): // or it has lost its end soon after its restore
		return s.watchGrowth(ctx, caller, stream)
	case stream.MayAwaitRestore():
		return s.watchEmpty(ctx, caller, stream)
	}
	return nil
}

// watchGrowth returns ErrInRestore if the stream gets more old messages.
func (s *Source) watchGrowth(ctx context.Context, caller Caller, before *jsapi.Stream) error {
	now, err := s.streamAfter(ctx, caller, before, restoreWatchTime)
	if err == nil && now.HasRestoredSince(before) {
		return ErrInRestore
	}
	return err
}

// watchEmpty returns ErrInRestore if the first message of the stream is an old one.
func (s *Source) watchEmpty(ctx context.Context, caller Caller, before *jsapi.Stream) error {
	for range restoreWatchTime / emptyPollInterval {
		now, err := s.streamAfter(ctx, caller, before, emptyPollInterval)
		switch {
		case err != nil:
			return err
		case now.HasOlderMessage():
			return ErrInRestore
		case now.State.Messages > 0:
			return nil
		}
	}
	return nil
}

func (s *Source) streamAfter(ctx context.Context, caller Caller, before *jsapi.Stream, delay time.Duration) (*jsapi.Stream, error) {
	if err := wait.For(ctx, delay); err != nil {
		return nil, err
	}
	return s.StreamInfo(ctx, caller, before.Config.Name)
}
