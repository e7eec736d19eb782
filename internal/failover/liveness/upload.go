package liveness

//vigil:pure

import (
	"cmp"
	"time"
)

const (
	// SlowClose is how long Close waits before it emits EventCloseDelayed. A supervisor may kill the process before the end.
	SlowClose = 2 * time.Second

	minUploadProgress = 1000        // bytes; more than the PINGs of MaxAckGap
	maxFullWait       = time.Minute // nats.go's default for a write
)

// Upload is the rule by which Close waits for its last messages, in the guard and in Vigil's clients. It waits while they make
// progress. While they are too many for a socket, it allows a minute without progress: plain nats.go would have waited that
// long in Publish.
type Upload struct {
	Began      time.Time     // when Close began to wait, or the time of the last progress since then
	ProgressAt time.Time     // of the last progress; zero if none is known
	MaxFull    time.Duration // replaces the minute, unless it is 0

	arrived int64 // bytes since ProgressAt
}

// Continues reports whether to wait further for messages that are left. arrived is the number of bytes that have reached
// the server since the last call. isFull is true if the messages are too many for a socket.
func (u *Upload) Continues(now time.Time, arrived int64, isFull bool) bool {
	u.arrived += arrived
	if u.arrived >= minUploadProgress {
		u.RecordProgress(now)
	}
	if isFull {
		return now.Sub(u.Began) < cmp.Or(u.MaxFull, maxFullWait)
	}
	return now.Sub(u.ProgressAt) < MaxAckGap
}

// RecordProgress is for progress that no number of bytes shows, such as the ack of a stream.
func (u *Upload) RecordProgress(now time.Time) { u.Began, u.ProgressAt, u.arrived = now, now, 0 }

// MaxSilence returns how long Close waits at most without progress. That includes its wait for a paused server.
func MaxSilence(isFull bool, maxFull time.Duration) time.Duration {
	if isFull {
		return max(cmp.Or(maxFull, maxFullWait), MaxCloseWait)
	}
	return MaxCloseWait
}
