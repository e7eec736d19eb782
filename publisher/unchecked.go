package publisher

//vigil:pure

import (
	"fmt"
	"time"

	"vigil/internal/jsapi"
)

// uncheckedMsgs follows the messages that a PONG has ended, because no known stream holds their subjects. If a stream
// always answers after the PONG, only these show that it exists.
type uncheckedMsgs struct {
	newest   uint64            // the highest number of such a message
	overdue  uint64            // the highest number of a message whose stream has not answered in time
	requeued uint64            // the highest number of a message that may have been sent again after a loss
	subjects map[uint64]string // by number: the subjects of some messages that a PONG has ended
	since    time.Time         // when subjects was empty
	refused  lateRefusals      // not reported yet
}

// lateRefusals describes messages that a stream has refused after a PONG had ended them.
type lateRefusals struct {
	count   int64
	subject string // of the message with err, if it is known
	err     error  // of the first message, or of one that may be stored
}

func (u *uncheckedMsgs) add(m *trackedMsg, now time.Time) {
	u.newest = max(u.newest, m.number)
	isFull := len(u.subjects) >= maxKnownSubjects
	if u.subjects == nil || isFull && now.Sub(u.since) >= streamTimeout {
		u.subjects = make(map[uint64]string)
		u.since = now
	}
	if len(u.subjects) < maxKnownSubjects {
		u.subjects[m.number] = m.subject
	}
}

// recordAnswer is called with a stream's answer to a message that has a result already. The refusal of an overdue message
// does not count: it was reported, or is only that of a copy. That also hides the refusal of an older message, unless it
// is in u.subjects.
func (u *uncheckedMsgs) recordAnswer(number uint64, a *jsapi.Stored) {
	_, isListed := u.subjects[number]
	isUnchecked := isListed || u.overdue < number && number <= u.newest
	if a.Error == nil || !isUnchecked {
		return
	}
	if u.refused.count == 0 {
		u.refused.subject = u.subjects[number]
		u.refused.err = fmt.Errorf("refused by a stream that was not known yet, and not sent again; call EnsureStream or Store first: %w", a.Error)
	}
	if err := jsapi.DoubtConflict(a.Error); number <= u.requeued && mayBeStored(err) {
		u.refused.subject, u.refused.err = u.subjects[number], err
	}
	u.refused.count++
}
