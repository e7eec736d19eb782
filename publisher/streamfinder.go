package publisher

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"vigil/internal/client"
	"vigil/internal/jsapi"
)

// streamFinder makes the lookups for Config.NeedReceiver. Its answers arrive on the subscription of receiverCheck, because
// an account may allow only one.
type streamFinder struct {
	// Fixed after construction.
	p     *Publisher
	inbox string // start of the reply subjects

	// Used only by the goroutine in find.
	hasGivenUp  bool // the latest lookup has ended with errLookupFailed
	hasAnswered bool // STREAM.NAMES has had an answer, even if it was an error
}

// maxParallelRequests limits the requests of a lookup that wait for their answers at the same time.
const maxParallelRequests = 32

// compareNamesAfter is the time after which the client may move to a server because it answers STREAM.NAMES. Until the end
// of an election, only an old leader that is cut off answers it. Messages to plain subscribers would be lost there.
const compareNamesAfter = 8 * time.Second

var (
	errNoAPI        = errors.New("the server has no JetStream API for this user")
	errLookupFailed = errors.New("JetStream does not answer whether a stream holds the subject; a confirmation by the server counts as a receipt; call EnsureStream or Store first")
	errLookupEnded  = errors.New("the connection was lost, or acks have made the lookup unnecessary")
	errLookupLate   = errors.New("JetStream has not answered yet whether a stream holds the subject")
)

func (f *streamFinder) lookup() streamLookup {
	if f.p.client.HasJetStream() {
		return streamLookup{f.p, storeTimeout, f.inbox}
	}
	return streamLookup{f.p, quickLookupTimeout, f.inbox} // a subscriber to ">" prevents the status "no responders"
}

// find looks up subjects. isUnrecorded has those with an answer. It is true if a silent stream holds the subject, and
// knownStreams has no space for it. The error applies to the others. It is errNoAPI, errLookupFailed, or errLookupEnded.
// Calls must not overlap.
//
// In a cluster, find outlasts an election. It does not wait longer, and only once in an outage: messages to plain
// subscribers must not depend on JetStream.
func (f *streamFinder) find(subjects []string, isNeeded func() bool) (isUnrecorded map[string]bool, err error) {
	if !f.hasAnswered { // a server logs each forbidden request, and a subscriber to ">" gets each one
		subjects = subjects[:1]
	}
	isUnrecorded = make(map[string]bool)
	cl, began := f.p.client, time.Now()
	for attempt := 0; ; attempt++ {
		err := f.tryEach(subjects, isUnrecorded)
		refusal, isRefusal := errors.AsType[*jsapi.Error](err)
		_, isInterrupted := errors.AsType[*InterruptedError](err)
		f.hasAnswered = f.hasAnswered || isRefusal || len(isUnrecorded) > 0
		isAway := isRefusal && jsapi.IsTemporary(refusal) || errors.Is(err, client.ErrOverdue) && cl.HasJetStream()
		isLast := f.hasGivenUp || !cl.HasPeers() || time.Since(began) >= jsapi.ElectionTimeout
		switch {
		case err == nil:
			if attempt > 0 {
				cl.JetStreamBack()
			}
			f.hasGivenUp = false
			return isUnrecorded, nil
		case isInterrupted || errors.Is(err, client.ErrReplaced) || cl.Err() != nil:
			return isUnrecorded, errLookupEnded
		case errors.Is(err, ErrNoResponders) && cl.HasJetStream(): // it may be starting
			return isUnrecorded, errLookupFailed
		case !isAway:
			return isUnrecorded, errNoAPI
		case !isNeeded():
			return isUnrecorded, errLookupEnded
		case f.hasGivenUp && !f.hasAnswered: // nats-server never answers an account with leaf nodes and no JetStream
			return isUnrecorded, errNoAPI
		case f.hasGivenUp:
			return isUnrecorded, errLookupFailed
		case isLast:
			f.hasGivenUp = true
			cl.EmitOpen(Event{Kind: EventStoreDelayed, At: time.Now(), Subject: subjects[0], Err: errLookupFailed})
			return isUnrecorded, errLookupFailed
		}
		if time.Since(began) >= compareNamesAfter {
			cl.JetStreamAway(f.p.domain.Address(jsapi.StreamNames), namesRequest(subjects[0], 0), jsapi.ServedSince(began))
		}
		f.p.emitDelayed(subjects[0], errLookupLate)
		select {
		case <-time.After(storeRetryWait):
		case <-cl.Done():
		}
	}
}

// tryEach makes one attempt for find, and adds the answers to isUnrecorded.
func (f *streamFinder) tryEach(subjects []string, isUnrecorded map[string]bool) error {
	var mu sync.Mutex // guards isUnrecorded
	return inBatches(subjects, func(subject string) error {
		err := f.lookup().find(context.Background(), subject)
		if err != nil && err != errNotListed && err != errNoStreamAnswer {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		isUnrecorded[subject] = err == errNoStreamAnswer && !f.p.streams.holds(subject)
		return nil
	})
}

// findAll records the subjects of all streams that overlap with filter. It fails if one of them is silent.
func (f *streamFinder) findAll(filter string) error {
	ctx, l := context.Background(), f.lookup()
	names, err := l.names(ctx, filter)
	if err != nil {
		return err
	}
	return inBatches(names, func(name string) error { return l.refresh(ctx, f.p.namedStream(name)) })
}

// inBatches calls request for maxParallelRequests items at a time, until a call fails.
func inBatches(items []string, request func(string) error) error {
	for batch := range slices.Chunk(items, maxParallelRequests) {
		errs := make([]error, len(batch))
		var calls sync.WaitGroup
		for i, item := range batch {
			calls.Go(func() { errs[i] = request(item) })
		}
		calls.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}
