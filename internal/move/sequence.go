package move

import (
	"context"
	"fmt"

	"vigil/internal/protocol/jsapi"
)

// nats-server gives the last sequence of an empty mirror only to its leader. Another leader would count from 1, and the
// first one would drop those messages. A purge up to the origin's first kept message reaches all replicas, and removes nothing.

// needsPurge reports whether the replicas of a mirror with this state may lack its sequence.
func (m *mover) needsPurge(mirror jsapi.StreamState) bool {
	return mirror.Messages == 0 && m.target.Config.Replicas > 1 && m.origin.State.FirstKept() > 1
}

// checkPurge returns an error if the switch needs a purge that the cluster would refuse.
func (m *mover) checkPurge(ctx context.Context) error {
	if !m.needsPurge(m.origin.State) {
		return nil
	}
	// This request is invalid. Without its two fields, a server could purge all messages.
	err := m.purge(ctx, fields{"seq": 1, "keep": 1})
	if isRefusal(err) {
		return nil
	}
	return err
}

// shareSequence gives all replicas of an empty mirror its last sequence, and updates the state.
func (m *mover) shareSequence(ctx context.Context, mirror *jsapi.StreamState) error {
	if !m.needsPurge(*mirror) {
		return nil
	}
	first := m.origin.State.FirstKept() // after an election, the mirror itself may be at 0
	mirror.LastSeq = max(mirror.LastSeq, first-1)
	return m.purge(ctx, fields{"seq": first})
}

// purge sends a request to purge the mirror. Its error has the remedy.
func (m *mover) purge(ctx context.Context, request fields) error {
	const reason = "the replicas of an empty stream get its sequence by a purge"
	err := m.cluster.call(ctx, "STREAM.PURGE."+m.name, request, nil)
	if err != nil {
		return fmt.Errorf("%s: %w; check that the cluster answers and permits it", reason, err)
	}
	return nil
}
