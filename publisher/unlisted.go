package publisher

//vigil:pure

import (
	"slices"
	"strings"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/subject"
)

const (
	// maxUnlistedWait outlasts an election. Without a limit, a typo or a deleted stream would block all subjects.
	maxUnlistedWait = jsapi.ElectionTimeout
	// unlistedPause is the time without a failed attempt after which the next one begins a new wait.
	unlistedPause = 5 * time.Second
)

// unlisted has the subjects that reach a stream although the API does not list them: through a mapping or an import.
// Those rules have wildcards, so an acked subject stands for all with its first token and its number of tokens. For
// these, "not listed" is no proof of a missing stream.
type unlisted struct {
	examples []string
	isExact  bool // the stream was deleted, so an example stands only for itself
	// The first and the latest failed attempt since the stream's last ack. All messages share this wait.
	failedSince, failedAt time.Time
	servedAt              time.Time // when the API has last shown that the stream is not away
}

func (u *unlisted) resembles(subj string) bool {
	if u.isExact {
		return slices.Contains(u.examples, subj)
	}
	first, _, _ := subject.Cut(subj)
	return slices.ContainsFunc(u.examples, func(example string) bool {
		other, _, _ := subject.Cut(example)
		return other == first && strings.Count(example, ".") == strings.Count(subj, ".")
	})
}

// recordAck is for a subject that is not listed yet.
func (u *unlisted) recordAck(subj string) {
	u.failedSince, u.isExact = time.Time{}, false
	if len(u.examples) < maxKnownSubjects && !u.resembles(subj) {
		u.examples = append(u.examples, strings.Clone(subj))
	}
}

func (u *unlisted) isServedSince(t time.Time) bool { return !u.servedAt.Before(t) }

func (u *unlisted) recordServed(now time.Time) { u.failedSince, u.servedAt = time.Time{}, now }

// recordFailure returns the beginning of the wait.
func (u *unlisted) recordFailure(now time.Time) (since time.Time) {
	if u.failedSince.IsZero() || now.Sub(u.failedAt) > unlistedPause {
		u.failedSince = now
	}
	u.failedAt = now
	return u.failedSince
}
