package publisher

//vigil:pure

import (
	"slices"
	"strings"
	"time"

	"vigil/internal/subject"
)

// askedSubjects has the subjects whose streams were looked up. For these, knownStreams has all streams that the API
// shows. The zero value covers no subject.
type askedSubjects struct {
	filters   []string        // may have wildcards
	expiresAt time.Time       // of the filters
	forbidden map[string]bool // subjects that the server has refused since the last barrier

	// A failure covers all subjects, but only on its connection.
	connection int64     // as Stats.Connections counts
	hasNoAPI   bool      // the server has no JetStream, or the user may not ask
	failedAt   time.Time // when JetStream did not answer, or zero
}

const (
	// maxSingleLookups limits the subjects that are looked up one by one. A wildcard subject needs only one lookup, but
	// finds streams that the publisher may never use.
	maxSingleLookups = 8
	// lookupLifetime is how long the result of a lookup counts. A stream may be created after it.
	lookupLifetime = time.Minute
)

// expire removes the results that are too old, and the failures of another connection.
func (a *askedSubjects) expire(connection int64, now time.Time) {
	if connection != a.connection {
		a.connection, a.hasNoAPI, a.failedAt = connection, false, time.Time{}
	}
	if now.Sub(a.failedAt) >= lookupLifetime {
		a.failedAt = time.Time{}
	}
	if !now.Before(a.expiresAt) {
		a.filters = nil
	}
}

// covers reports whether a message to subj needs no lookup.
func (a *askedSubjects) covers(subj string) bool {
	if a.hasNoAPI || !a.failedAt.IsZero() || a.forbidden[subj] {
		return true
	}
	return slices.ContainsFunc(a.filters, func(filter string) bool { return subject.Match(filter, subj) })
}

// add records the result of streamFinder.find.
func (a *askedSubjects) add(filter string, result error, now time.Time) {
	switch result {
	case nil:
		if len(a.filters) == 0 {
			a.expiresAt = now.Add(lookupLifetime)
		}
		a.filters = append(a.filters, filter)
	case errLookupFailed:
		a.failedAt = now
	case errNoAPI:
		a.hasNoAPI = true
	}
}

// addForbidden records the subject of a refused message. The client reports that refusal, and no stream will answer.
func (a *askedSubjects) addForbidden(subj string) {
	if a.forbidden == nil || len(a.forbidden) >= maxKnownSubjects {
		a.forbidden = make(map[string]bool)
	}
	a.forbidden[subj] = true
}

// nextFilter returns the filter of the next lookup for some different subjects. After maxSingleLookups, each filter
// includes all earlier ones, and so has fewer tokens than the last.
func (a *askedSubjects) nextFilter(subjects []string) string {
	filter := subjects[0]
	if len(a.filters)+len(subjects) <= maxSingleLookups {
		return filter
	}
	for _, other := range slices.Concat(subjects[1:], a.filters) {
		filter = commonFilter(filter, other)
	}
	return filter
}

// commonFilter returns a wildcard subject that includes a and b: their common first tokens, and ">".
func commonFilter(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:strings.LastIndexByte(a[:n], '.')+1] + ">"
}
