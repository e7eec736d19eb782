package store

import (
	"iter"
	"slices"
)

// clockHistory records when the wall clock was set back or wrong. Each message has the time of the
// wall clock. The stream removes old messages by this time, and searches for messages by time.
type clockHistory struct {
	// setBacks has the sequence of the first message after each time that the clock was set back.
	// Between two of these sequences, the messages are in the order of their times.
	setBacks []uint64
	// If the first message has an impossible time, for example in the future, its age is unknown.
	// The age is then counted from impossibleSince, the time on the monotonic clock at which Expire
	// found the problem. The same applies to all messages with sequences below impossibleEnd.
	impossibleSince int64
	impossibleEnd   uint64
}

// maxSetBacks limits the length of setBacks if the clock is set back again and again. The oldest
// sequences are then dropped, and searches by time are not exact for the messages before the
// remaining ones.
const maxSetBacks = 100

// setBack records that the clock was set back before the message seq was stored.
func (h *clockHistory) setBack(seq uint64) {
	if len(h.setBacks) == maxSetBacks {
		h.setBacks = slices.Delete(h.setBacks, 0, 1)
	}
	h.setBacks = append(h.setBacks, seq)
}

// forget removes the elements of setBacks up to first, the sequence of the stream's first message.
func (h *clockHistory) forget(first uint64) {
	for len(h.setBacks) > 0 && h.setBacks[0] <= first {
		h.setBacks = h.setBacks[1:]
	}
}

// orderedParts returns the parts of the stream in which the messages are in the order of their
// times. A part has the messages with low <= sequence < end.
func (st *Stream) orderedParts() iter.Seq2[uint64, uint64] {
	return func(yield func(low, end uint64) bool) {
		low := st.first
		for _, seq := range st.clock.setBacks {
			if !yield(low, seq) {
				return
			}
			low = seq
		}
		yield(low, st.last+1)
	}
}

// firstStream is a time before any stream existed: 2026-01-01, in nanoseconds since 1970. A clock
// with an earlier time is wrong. For example, some machines start in 1970 until their clock is set.
const firstStream = 1767225600e9

// isPossible reports whether a message can have been stored at a time. It cannot be later than now,
// and not before firstStream. But if the clock itself shows a time before firstStream, such times
// are accepted.
func isPossible(time, now int64) bool {
	return time <= now && (time >= firstStream || now < firstStream)
}

// StoredAt returns the time from which the age of a message counts, even if the clock was wrong. It is
// for callers that do the work of [Stream.Expire] themselves, and has the same arguments.
func (st *Stream) StoredAt(m *Message, now, monotonic int64) int64 {
	time, _ := st.storedBefore(m.Seq, m.Time, now, monotonic)
	return time
}

// storedBefore returns a time at which the first message that can expire was certainly stored already.
// first is its sequence, and own its time. Usually, the result is this time. If its own time is impossible, storedBefore returns the time of
// the next message with a possible time. Without such a message, it returns the time at which
// Expire found the problem. In these two cases, the result applies to all messages with sequences
// below end. Otherwise, end is 0. now and the result are on the wall clock.
func (st *Stream) storedBefore(first uint64, own, now, monotonic int64) (time int64, end uint64) {
	h := &st.clock
	if isPossible(own, now) {
		h.impossibleEnd = 0
		return own, 0
	}
	if h.impossibleEnd <= first { // the problem is a new one
		for low, end := range st.orderedParts() {
			if seq, ok := st.search(max(low, first), end, firstStream); ok {
				if m, _ := st.Get(seq); m.Time <= now {
					return m.Time, seq
				}
			}
		}
		h.impossibleSince, h.impossibleEnd = monotonic, st.last+1
	}
	return now - (monotonic - h.impossibleSince), h.impossibleEnd
}

func (h *clockHistory) encode(e *encoder) {
	e.uvarint(uint64(len(h.setBacks)))
	for _, seq := range h.setBacks {
		e.uvarint(seq)
	}
}

// decode reads what encode has written. States from older versions of Vigil do not include it.
func (h *clockHistory) decode(d *decoder) {
	if len(d.b) == 0 {
		return
	}
	for range d.count(1) {
		h.setBacks = append(h.setBacks, d.uvarint())
	}
}
