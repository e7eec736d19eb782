package move

//vigil:pure

import (
	"errors"
	"fmt"
	"time"

	"vigil/internal/protocol/jsapi"
)

// ErrCounts is the error of Compare if the mirror has the last message, but another number of messages.
var ErrCounts = errors.New("the numbers of messages differ")

// errAhead is an ErrCounts after which the mirror must not simply be deleted. The broker's files may be from a backup.
var errAhead = fmt.Errorf("%w, and only the mirror has the newest", ErrCounts)

// Compare returns nil if the mirror has all messages of a closed origin. newest is the sequence of the origin's last
// message that is not deleted, or 0. A mirror cannot get the sequences of deleted messages after it.
func Compare(origin *Stream, newest uint64, mirror jsapi.StreamState) error {
	o := origin.State
	switch {
	case !origin.closed():
		return errors.New("another program has given the broker's stream its subjects again")
	case mirror.LastSeq < newest:
		return fmt.Errorf("the mirror is at sequence %d of %d", mirror.LastSeq, newest)
	case mirror.LastSeq > o.LastSeq:
		return fmt.Errorf("%w: the broker's last sequence is %d, the cluster's %d", errAhead, o.LastSeq, mirror.LastSeq)
	case o.Messages == mirror.Messages:
		return nil
	case origin.Config.MaxAge > 0 && (expiredSince(o, mirror) && lacksOnlyOld(origin, mirror) || expiredSince(mirror, o)):
		return nil
	}
	return fmt.Errorf("%w: the broker has %d, the cluster %d", ErrCounts, o.Messages, mirror.Messages)
}

// maxClockSkew is how much earlier than the broker the cluster may remove an expired message.
const maxClockSkew = 10 * time.Second

// lacksOnlyOld reports whether the messages before the mirror's first one have reached max_age. Otherwise a purge or
// another limit has removed them. If the result is false only because messages are rare, the broker soon removes its own.
func lacksOnlyOld(origin *Stream, mirror jsapi.StreamState) bool {
	latest := mirror.FirstTime
	if mirror.Messages == 0 {
		latest = origin.State.LastTime
	}
	return origin.Now.Sub(latest) >= origin.Config.MaxAge-maxClockSkew
}

// expiredSince reports whether later can be the state earlier without some of its oldest messages. Two servers never
// remove expired messages at the same moment.
func expiredSince(earlier, later jsapi.StreamState) bool {
	return later.FirstSeq > earlier.FirstSeq && later.Messages < earlier.Messages &&
		earlier.Messages-later.Messages <= later.FirstSeq-earlier.FirstSeq
}

const (
	// shortRound is a round after which the switch need not wait for a shorter one.
	shortRound = 100 * time.Millisecond
	// maxSlowRounds is the number of rounds that may be too long and no shorter than the previous one.
	maxSlowRounds = 3
)

// CatchUp decides when the mirror is close enough for the switch. In a round, the mirror gets the messages that the
// origin had at the start of the round. The publishers' pause is one more round, so the last one predicts its length.
type CatchUp struct {
	MaxPause time.Duration

	previous time.Duration // 0 before the first round
	slow     int
}

// Round records the duration of a round, and reports whether to switch now. It returns an error if the mirror does
// not catch up.
func (c *CatchUp) Round(took time.Duration) (ready bool, err error) {
	shorter := c.previous == 0 || took < c.previous
	c.previous = took
	switch {
	case took <= c.MaxPause/2 && (took <= shortRound || !shorter):
		return true, nil
	case !shorter:
		c.slow++
	}
	if c.slow >= maxSlowRounds {
		return false, fmt.Errorf("the mirror does not catch up: it gets each message %v late; "+
			"run the command again when less is published, or with a --max-pause above %v", took.Round(time.Millisecond), 2*took.Round(time.Millisecond))
	}
	return false, nil
}
