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

// restoreSign is what the states of a stream and its durable consumer show about a restore.
type restoreSign uint8

const (
	noRestore      restoreSign = iota
	showsRestore               // no further look is needed
	mayGrow                    // a restore would add more old messages
	mayGetOldFirst             // the stream is empty; a restore would begin with an old message
)

// signOfRestore judges a stream and its durable consumer, which may be nil. Only a consumer that is missing or ahead
// makes a reader wait.
func signOfRestore(stream *jsapi.Stream, consumer *jsapi.Consumer, hasPosition bool) restoreSign {
	isMissing := consumer == nil
	isAhead := !isMissing && consumer.IsAheadOf(stream)
	// Such a reader finds its place again after any wait. But an interest stream drops messages without a consumer.
	canWait := hasPosition && stream.Config.Retention != jsapi.Interest
	// A cluster lists the consumers of a backup only at the end. One that is created before with such a name may never answer.
	isClustered := stream.Cluster.Name != ""
	switch {
	case isAhead && consumer.IsInRestoreOf(stream) && (stream.EndsWithOlderMessage() || stream.MayAwaitRestore() && canWait):
		return showsRestore
	case stream.MayBeInRestore() && (isAhead || isMissing && (hasPosition || isClustered)):
		return mayGrow
	case stream.MayAwaitRestore() && (isAhead || isMissing && canWait):
		return mayGetOldFirst
	}
	return noRestore
}

// checkRestore returns ErrInRestore if a restore still fills the stream, and the reader must wait for it.
func (s *Source) checkRestore(
	ctx context.Context, caller Caller, stream *jsapi.Stream, consumer *jsapi.Consumer,
) (hasWaited bool, err error) {
	switch signOfRestore(stream, consumer, s.Client.host.HasPosition()) {
	case showsRestore:
		return false, ErrInRestore
	case mayGrow:
		return true, s.watchGrowth(ctx, caller, stream)
	case mayGetOldFirst:
		return true, s.watchEmpty(ctx, caller, stream)
	}
	return false, nil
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
