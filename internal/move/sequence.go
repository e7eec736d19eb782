package move

import (
	"context"
	"errors"
	"fmt"

	"vigil/internal/jsapi"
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
	if m.target.Config.all["deny_purge"] == true {
		return errors.New(reason + ", but the mirror has deny_purge; check that it is still empty, delete the mirror in the cluster")
	}
	err := m.cluster.call(ctx, "STREAM.PURGE."+m.name, request, nil)
	if err != nil {
		return fmt.Errorf("%s: %w; check that the cluster answers and permits it", reason, err)
	}
	return nil
}

// checkOldSequence returns an error if a build without this purge has switched an empty stream, and no later message has
// given the replicas its sequence. The command must not purge then: a replica may have new messages that count from 1.
func checkOldSequence(origin, target *Stream) error {
	next := origin.State.FirstKept()
	lacksPurge := origin.Config.Metadata[targetKey] == "" && origin.State.Messages == 0 && next > 1 && target.Config.Replicas > 1
	hasContinued := target.State.LastSeq >= next && target.State.FirstKept() >= next
	if !lacksPurge || hasContinued || target.hasMessagesOf(origin) { // the origin may have become empty after the switch
		return nil
	}
	return fmt.Errorf("an older build has switched this empty stream, so its replicas may count from 1. Stop its publishers, and save each message "+
		"that a replica has below sequence %d. Then run 'nats stream purge %s --seq %[1]d' in the cluster, "+
		"publish the saved messages or a new one, and run the command again. "+
		"Vigil's docs/reference/upgrading.md#repair-a-stream-that-was-moved-while-empty has the steps", next, origin.Config.Name)
}
