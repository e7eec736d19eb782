package jsclient

import (
	"context"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
)

// restoreWatchTime is how long a restored stream must stay as it is before its restore counts as complete.
const restoreWatchTime = 2 * time.Second

// checkRestore is called if the durable consumer is missing. It returns ErrInRestore if a restore still fills the stream.
//
// A cluster lists the consumers of a backup only afterwards, and one that is created meanwhile with such a name may never
// answer. At a single server, only a reader with a position needs the whole stream, to find that position again.
func (s *Source) checkRestore(ctx context.Context, caller Caller, before *jsapi.Stream) error {
	needsWholeStream := before.Cluster.Name != "" || s.Client.host.HasPosition()
	if !needsWholeStream || !before.MayBeInRestore() {
		return nil
	}
	if err := wait.For(ctx, restoreWatchTime); err != nil {
		return err
	}
	now, err := s.StreamInfo(ctx, caller, before.Config.Name)
	if err != nil {
		return err
	}
	if now.HasRestoredSince(before) {
		return ErrInRestore
	}
	return nil
}
