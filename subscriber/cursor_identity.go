package subscriber

//vigil:pure

import (
	"time"

	"vigil/internal/jsapi"
)

// streamIdentity detects that a stream was deleted and created again. Another creation time does
// not prove that: nats-server up to 2.14 may change it at a restart. The stream is the same if it
// still has a message from before our position, and has not become shorter.
type streamIdentity struct {
	created  time.Time // of the stream; zero before the first update
	lastTime time.Time // of its last message, at the last update
	// mayBeNew is set if created has changed, and no delivery has confirmed yet that the stream is
	// the same.
	mayBeNew    bool
	lastDiffers bool // since the update, another message has come with the sequence of our last one
}

// update records the stream before a consumer starts. Only a consumer that continues at our
// position can confirm the stream.
func (i *streamIdentity) update(s *jsapi.Stream, continuesPosition bool) {
	hasCreatedChanged := i.mayBeNew || !i.created.Equal(s.Created)
	*i = streamIdentity{
		created:  s.Created,
		lastTime: s.State.LastTime,
		mayBeNew: continuesPosition && hasCreatedChanged,
	}
}

// differsFrom reports whether s is another stream. The other arguments are the cursor's position.
func (i *streamIdentity) differsFrom(s *jsapi.Stream, lastStored int64, position uint64) bool {
	switch {
	case i.mayBeNew && i.lastDiffers:
		return true
	case i.created.IsZero() || i.created.Equal(s.Created):
		return false
	}
	first := s.State.FirstTime
	hasMessage := s.State.Messages > 0 && !first.IsZero()
	isFirstOld := !first.After(i.lastTime) || first.UnixNano() <= lastStored
	hasOldMessage := hasMessage && isFirstOld
	return !hasOldMessage || s.State.LastSeq < position
}
