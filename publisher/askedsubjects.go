package publisher

//vigil:pure

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"vigil/internal/jsapi"
	"vigil/internal/subject"
)

// askedSubjects has the subjects whose streams were looked up. For these, knownStreams has all streams that the API
// shows. The zero value covers no subject.
type askedSubjects struct {
	exact     map[string]bool
	filter    string          // a wildcard subject, or empty
	prefixes  map[string]bool // the results of narrow, such as "a."; true if the lookup of "a.>" has succeeded
	expiresAt time.Time       // of exact, filter and prefixes
	widenedAt time.Time       // start of the latest lookup of a wildcard subject, unless it has succeeded
	forbidden map[string]bool // subjects that the server has refused since the last barrier

	// A failure covers all subjects, but only on its connection.
	connection int64     // as Stats.Connections counts
	hasNoAPI   bool      // the server has no JetStream, or the user may not ask
	failedAt   time.Time // when JetStream did not answer, or zero
}

const (
	// Above maxSingleLookups subjects, the publisher tries a wildcard subject. That needs only one lookup, but finds streams
	// that the publisher may never use.
	maxSingleLookups = 8
	// While such a stream is silent, each subject needs a request. These limit the duration of a lookup, and the memory.
	maxSubjectsPerLookup = 256
	maxExactSubjects     = 1 << 16
	// maxPrefixes limits the lookups in the background, which may all wait for that stream.
	maxPrefixes = 256
	// lookupLifetime is how long the result of a lookup counts. A stream may be created after it.
	lookupLifetime = time.Minute
)

// expire removes the results that are too old, and the failures of another connection. Call it before adding a result.
func (a *askedSubjects) expire(connection int64, now time.Time) {
	if connection != a.connection {
		a.connection, a.hasNoAPI, a.failedAt = connection, false, time.Time{}
	}
	if now.Sub(a.failedAt) >= lookupLifetime {
		a.failedAt = time.Time{}
	}
	if !now.Before(a.expiresAt) || len(a.exact) >= maxExactSubjects {
		a.exact, a.filter, a.expiresAt = make(map[string]bool), "", now.Add(lookupLifetime)
		a.prefixes = make(map[string]bool)
	}
}

// covers reports whether a message to subj needs no lookup.
func (a *askedSubjects) covers(subj string) bool {
	for i := 0; len(a.prefixes) > 0 && i < len(subj); i++ {
		if subj[i] == '.' && a.prefixes[subj[:i+1]] {
			return true
		}
	}
	return a.hasNoAPI || !a.failedAt.IsZero() || subject.Match(a.filter, subj) || a.exact[subj] || a.forbidden[subj]
}

// addFilter records that streamFinder.findAll has succeeded.
func (a *askedSubjects) addFilter(filter string) { a.filter, a.widenedAt = filter, time.Time{} }

// add records the results of streamFinder.find.
func (a *askedSubjects) add(isUnrecorded map[string]bool, result error, now time.Time) {
	for subj := range isUnrecorded {
		a.exact[subj] = !isUnrecorded[subj] // knownStreams has only some subjects of a silent stream
	}
	switch result {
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

// widen returns a wildcard subject to look up instead of these different subjects, or "". It includes all earlier
// lookups, and so has fewer tokens than the last one.
func (a *askedSubjects) widen(subjects []string, now time.Time) (filter string) {
	areFew := a.filter == "" && len(a.exact)+len(subjects) <= maxSingleLookups
	if areFew || now.Sub(a.widenedAt) < jsapi.ElectionTimeout {
		return ""
	}
	a.widenedAt = now
	filter = cmp.Or(a.filter, subjects[0])
	for _, other := range slices.AppendSeq(slices.Clip(subjects), maps.Keys(a.exact)) {
		filter = commonFilter(filter, other)
	}
	return filter
}

// narrow returns the untried prefix that most of these subjects share, or "". Its wildcard subject may avoid the silent
// stream that the result of widen includes.
func (a *askedSubjects) narrow(subjects []string) (prefix string) {
	if len(a.exact) <= maxSingleLookups || len(a.prefixes) >= maxPrefixes {
		return ""
	}
	counts, highest := make(map[string]int), 1 // the prefix of only one subject may have an ID
	for _, subj := range subjects {
		for i := range len(subj) {
			start := subj[:i+1]
			if _, wasTried := a.prefixes[start]; wasTried || subj[i] != '.' {
				continue
			}
			counts[start]++
			if counts[start] > highest {
				prefix, highest = start, counts[start]
			}
		}
	}
	if prefix != "" {
		a.prefixes[prefix] = false
	}
	return prefix
}

// commonFilter returns a wildcard subject that includes a and b: their common first tokens, and ">".
func commonFilter(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:strings.LastIndexByte(a[:n], '.')+1] + ">"
}
