package publisher

//vigil:pure

import (
	"cmp"
	"errors"
	"time"

	"vigil/internal/jsapi"
)

// streamOutage records the latest tracked message that could not reach its stream. The publisher's server may be cut off
// from its cluster.
type streamOutage struct {
	subject  string    // empty if the stream has answered since
	began    time.Time // of the first attempt that has failed
	failedAt time.Time
}

// outageMemory is longer than the time between two failed attempts of a message.
const outageMemory = maxRetryWait + streamTimeout + time.Second

// record is called with the result of each failed attempt.
func (o *streamOutage) record(m *trackedMsg, result error, now time.Time) {
	refusal, isRefusal := errors.AsType[*jsapi.Error](result)
	isAway := result == errNoStreamAnswer || result == errStreamAway || isRefusal && jsapi.IsTemporary(refusal)
	if !isAway {
		o.end(m.subject)
		return
	}
	if !o.isOn(now) {
		o.began = cmp.Or(m.confirmedAt, now)
	}
	o.subject, o.failedAt = m.subject, now
}

// end is called if a message to subject has a result that shows no outage.
func (o *streamOutage) end(subject string) {
	if subject == o.subject {
		*o = streamOutage{}
	}
}

func (o *streamOutage) isOn(now time.Time) bool { return now.Sub(o.failedAt) < outageMemory }
