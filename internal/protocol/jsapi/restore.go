package jsapi

//vigil:pure

import "time"

// From 2.15 on, nats-server shows a stream while a restore still fills it, and no field reports it. A single server
// adds the consumers first. A cluster lists them only at the end.

const (
	// levelWithVisibleRestore is the API level of nats-server 2.15.
	levelWithVisibleRestore = 5
	// maxRestoreTime is how long after its creation a stream may be in a restore. A limit is needed, because a
	// restored stream and a promoted mirror keep their older messages for good.
	maxRestoreTime = time.Hour
)

// MayBeInRestore reports whether a restore may still add messages to the stream.
func (s *Stream) MayBeInRestore() bool { return s.mayShowRestore() && s.HasOlderMessage() }

// MayAwaitRestore reports whether a restore may not have added its first message yet. A new stream looks the same.
func (s *Stream) MayAwaitRestore() bool { return s.mayShowRestore() && s.State.Messages == 0 }

func (s *Stream) mayShowRestore() bool {
	isYoung := s.Timestamp.Sub(s.Created) < maxRestoreTime
	return s.apiLevel() >= levelWithVisibleRestore && isYoung && s.Config.Mirror == nil
}

// EndsWithOlderMessage reports whether the stream has messages, but none from after its creation.
func (s *Stream) EndsWithOlderMessage() bool {
	return s.State.Messages > 0 && s.State.LastTime.Before(s.Created)
}

// IsInRestoreOf reports whether a restore seems to have added the consumer, but not yet the messages up to its position.
// No backup has a consumer that is ahead of its stream.
func (c *Consumer) IsInRestoreOf(s *Stream) bool {
	isFromBackup := c.Delivered.Consumer > 0 && c.Delivered.Active.IsZero() && !c.Created.Before(s.Created)
	return isFromBackup && c.IsAheadOf(s) && (s.MayBeInRestore() || s.MayAwaitRestore())
}
