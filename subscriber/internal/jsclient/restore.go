package jsclient

import (
	"context"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
	"vigil/subscriber/internal/position"
)

const (
	// restoreWatchTime is how long a stream must stay as it is to show that no restore runs.
	restoreWatchTime = 2 * time.Second
	// emptyPollInterval is short, because the first message of a new stream waits for the next look.
	emptyPollInterval = 250 * time.Millisecond
)

// checkRestore returns ErrInRestore if a restore still fills the stream, and the reader must wait for it.
func (s *Source) checkRestore(
	ctx context.Context, caller Caller, stream *jsapi.Stream, consumer *jsapi.Consumer,
) (hasWaited bool, err error) {
	switch position.SignOfRestore(stream, consumer, s.Client.host.HasPosition()) {
	case position.ShowsRestore:
		return false, ErrInRestore
	case position.MayGrow:
		return true, s.watchGrowth(ctx, caller, stream)
	case position.MayGetOldFirst:
		return true, s.watchEmpty(ctx, caller, stream)
	}
	return false, nil
}

// watchGrowth returns ErrInRestore if the stream gets more old messages.
func (s *Source) watchGrowth(ctx context.Context, caller Caller, before *jsapi.Stream) error {
	now, err := s.streamAfter(ctx, caller, before, restoreWatchTime)
	switch {
	case err != nil || now.State.LastSeq == before.State.LastSeq:
		return err
	case now.EndsWithOlderMessage():
		return ErrInRestore
	case before.EndsWithOlderMessage(): // a restored hole has the present time, like a new message
		return s.watchGrowth(ctx, caller, now) // after an error, FromNow would skip the new messages
	}
	return nil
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
