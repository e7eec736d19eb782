package readers

//vigil:pure

import (
	"fmt"
	"strings"
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

const (
	// refusalTime is the time within which a refusal arrives. A request without one was accepted.
	refusalTime = 3 * time.Second
	// maxSilence is longer than nats.js needs to ask again after an election.
	maxSilence = time.Minute
	// maxConsumeHeartbeat limits the heartbeat that nats.go's Consume chooses: half of a request's time.
	maxConsumeHeartbeat = 30 * time.Second
	// fetchHeartbeat is the one that nats.go's Fetch chooses for a request of 10 s or more.
	fetchHeartbeat = 5 * time.Second
	// maxRemembered limits how long a reader without requests is kept, and so the report about a Consume that has ended.
	// No sign shows whether its program has noticed that end.
	maxRemembered = time.Hour
)

// pullReader has the pull requests to one consumer. Several calls of Consume or Fetch for it count as one reader.
type pullReader struct {
	stream   streamID
	consumer string
	bornAt   time.Time

	// The request to whose answers the Tracker listens.
	inbox         string
	isInboxReused bool // Consume keeps its inbox, and Fetch has a new one for each request
	requestedAt   time.Time
	pull          jsapi.Pull

	// A healthy reader's inbox changes at most once in a round. These have the latest request that was passed over.
	nextInbox []byte
	nextPull  jsapi.Pull

	deletedAt time.Time // when the program itself has asked to delete the consumer or its stream, or zero

	refusal   refusal
	retriedAt time.Time // the first request after the latest refusal, or zero
	hasEnded  bool      // the library will send no further request

	// Only the proxy has these.
	awaited int       // the messages that the request still waits for, if it has asked for heartbeats
	heardAt time.Time // the latest message or heartbeat, or the start of the wait

	alarm alarm
}

func (t *Tracker) handlePull(request request, op *wire.Op, now time.Time) {
	r := t.pulls[string(op.Subject)]
	if r == nil && len(t.pulls) >= maxReaders {
		return
	}
	if r == nil {
		t.prepare(now)
		r = &pullReader{stream: request.streamID(), consumer: string(request.consumer), bornAt: now}
		t.pulls[string(op.Subject)] = r
	}
	isSameInbox := r.inbox == string(op.Reply)
	if r.hasEnded && isSameInbox { // Consume still handles the messages that have arrived before that status
		return
	}
	r.hasEnded = false
	r.endRefusal(now)
	switch {
	case isSameInbox:
		r.isInboxReused = true
	case r.refusal.cause == nil && now.Sub(r.requestedAt) < round:
		r.nextInbox, r.nextPull = append(r.nextInbox[:0], op.Reply...), parsePull(op)
		return
	default:
		t.listenToPull(r, string(op.Reply))
	}
	r.requestedAt, r.pull, r.nextInbox = now, parsePull(op), r.nextInbox[:0]
	if r.refusal.cause != nil && r.retriedAt.IsZero() {
		r.retriedAt = now
	}
	if t.IsProxy {
		r.expect(now)
	}
}

// listenToPull replaces the inbox of r. An empty one ends the listening.
func (t *Tracker) listenToPull(r *pullReader, inbox string) {
	if t.pullAt[r.inbox] == r {
		delete(t.pullAt, r.inbox)
		t.act(StopListening, r.inbox)
	}
	r.inbox, r.isInboxReused, r.awaited, r.deletedAt = inbox, false, 0, time.Time{}
	if inbox != "" {
		t.pullAt[inbox] = r
		t.act(Listen, inbox)
	}
}

func (t *Tracker) forgetPull(key string) {
	if r := t.pulls[key]; r != nil {
		t.listenToPull(r, "")
		delete(t.pulls, key)
	}
}

// deletePull is called when the program deletes the consumer. A busy Consume may send one more request, whose
// status must not count.
func (t *Tracker) deletePull(key string, now time.Time) {
	r := t.pulls[key]
	if r == nil || r.hasEnded || !r.isContinuous() {
		t.forgetPull(key)
		return
	}
	r.deletedAt, r.awaited = now, 0
	r.accept()
}

// isContinuous reports whether the requests are like those of nats.go's Consume. Its Fetch has a new inbox for each
// request, and another heartbeat.
func (r *pullReader) isContinuous() bool {
	heartbeat := r.pull.Heartbeat
	hasConsumeHeartbeat := heartbeat != fetchHeartbeat && heartbeat >= min(r.pull.Expires/2, maxConsumeHeartbeat)
	return heartbeat > 0 && (r.isInboxReused || hasConsumeHeartbeat)
}

// isDeleting reports whether the program's own deletion explains a refusal.
func (r *pullReader) isDeleting(now time.Time) bool {
	return !r.deletedAt.IsZero() && now.Sub(r.deletedAt) < reportAfter
}

// expect records what the server owes for the latest request.
func (r *pullReader) expect(now time.Time) {
	if r.awaited == 0 {
		r.heardAt = now
	}
	switch {
	case r.pull.Heartbeat <= 0:
		r.awaited = 0
	case r.pull.MaxBytes > 0: // any message may fill it
		r.awaited = 1
	default:
		r.awaited = r.pull.Batch
	}
}

// HandleDeliveries gets the number of a stream's messages that have arrived for the subscription to an inbox.
func (t *Tracker) HandleDeliveries(inbox string, n int, now time.Time) {
	if r := t.pullAt[inbox]; r != nil {
		r.awaited, r.heardAt = max(r.awaited-n, 0), now
		r.accept()
	}
}

func (r *pullReader) handleStatus(a Answer, now time.Time) {
	isConflict := func(text string) bool {
		return a.Code == "409" && len(a.Description) >= len(text) && strings.EqualFold(a.Description[:len(text)], text)
	}
	switch {
	case r.isDeleting(now), !r.deletedAt.IsZero() && isConflict("consumer deleted"): // on a slow link, that status is late
		r.awaited = 0
	case a.Code == "503":
		r.refuse(now, "consumer %s has no responders: it was deleted, has expired, or its servers are away; if it is gone, "+
			"create it again, with a durable name or a longer inactive threshold", r.consumer)
	case isConflict("consumer deleted"):
		r.refuse(now, "consumer %s was deleted while the program read it; create it again, and start the reader again", r.consumer)
		r.hasEnded, r.heardAt = r.endsSilently(a.Receiver), now
	case isConflict("exceeded maxrequest"):
		r.refuse(now, "consumer %s refuses the program's requests (%.100s); ask for less, or raise that limit", r.consumer, a.Description)
	default:
		// After a shutdown, a reader must ask again. nats.js does not, if the consumer has ended with its server.
		// The Messages of nats.go does so only when its program needs a message.
		mustAskAgain := isConflict("server shutdown") && a.Receiver == AnyLibrary
		if a.Code != "100" && !mustAskAgain {
			r.awaited = 0
		}
		r.heardAt = now
		r.accept()
	}
}

// endsSilently reports whether the deletion of the consumer ends the reader without an error for its program. Only nats.go's
// Consume is known to do that. The consume of nats.js stays subscribed, and continues if the consumer is created again.
func (r *pullReader) endsSilently(receiver Receiver) bool {
	return receiver == Consume || receiver == AnyGoReader && r.isContinuous()
}

func (r *pullReader) refuse(now time.Time, format string, args ...any) {
	r.refusal.add(fmt.Errorf(format, args...), now)
	r.retriedAt = time.Time{}
}

func (r *pullReader) accept() { r.refusal, r.retriedAt, r.hasEnded = refusal{}, time.Time{}, false }

// endRefusal accepts a later request that has got no refusal. The guard does not see the messages for it.
func (r *pullReader) endRefusal(now time.Time) {
	if !r.retriedAt.IsZero() && now.Sub(r.retriedAt) > refusalTime {
		r.accept()
	}
}

// isSilent reports whether the heartbeats for a request are overdue.
func (r *pullReader) isSilent(now time.Time) bool {
	silence, limit := now.Sub(r.heardAt), max(maxSilence, 3*r.pull.Heartbeat)
	// At an idle stream, the request with which a library recovers gets its first answer only with the heartbeat.
	mayHaveRecovered := r.alarm.err == nil && now.Sub(r.requestedAt) < r.pull.Heartbeat+refusalTime
	if mayHaveRecovered {
		limit += limit / 2
	}
	return r.awaited > 0 && silence > limit
}

// reason returns an error if r is deaf.
func (r *pullReader) reason(now time.Time) error {
	hasStayedEnded := r.hasEnded && now.Sub(r.refusal.first) >= reportAfter
	switch {
	case r.refusal.hasLasted(), r.refusal.cause != nil && (hasStayedEnded || r.isSilent(now)):
		return r.refusal.cause
	case r.isSilent(now):
		return fmt.Errorf("consumer %s sends neither messages nor heartbeats: it is gone, or its servers are away; "+
			"check it, and start the reader again", r.consumer)
	}
	return nil
}

// isOver reports whether the program has stopped the reader. newest is the start of the latest continuous reader of its stream.
func (r *pullReader) isOver(isUnsubscribed bool, newest, now time.Time) bool {
	pause := now.Sub(r.requestedAt)
	switch {
	case r.awaited > 0:
		return false
	case r.hasEnded:
		return newest.After(r.refusal.last) || now.Sub(r.refusal.last) > maxRemembered
	case isUnsubscribed:
		return r.isInboxReused || pause > maxPause
	}
	return r.alarm.err == nil && pause > min(r.pull.Expires+maxPause, maxRemembered) // its next request brings it back
}

func (t *Tracker) judgePulls(facts Facts, now time.Time) {
	newest := make(map[streamID]time.Time)
	for _, r := range t.pulls {
		if r.isContinuous() {
			newest[r.stream] = moment.Max(newest[r.stream], r.bornAt)
		}
	}
	outageEnd, isFull := facts.outageEnd(now), len(t.pulls) >= maxReaders
	for key, r := range t.pulls {
		r.endRefusal(now)
		if r.alarm.err == nil {
			r.refusal.excuseBefore(outageEnd)
			r.heardAt = moment.Max(r.heardAt, outageEnd)
		}
		isUnsubscribed := facts.Unsubscribed[r.inbox]
		if isUnsubscribed {
			r.awaited = 0
		}
		mustMakeSpace := isFull && r.hasEnded && r.alarm.err != nil
		isPlannedEnd := r.hasEnded && r.alarm.err == nil && t.Program.hasEnded(r)
		if mustMakeSpace || isPlannedEnd || r.isOver(isUnsubscribed, newest[r.stream], now) {
			t.forgetPull(key)
			continue
		}
		t.judge(&r.alarm, r.stream, r.reason(now))
		if len(r.nextInbox) > 0 && r.refusal.cause == nil { // it may be that of a new Consume, which then stays idle
			t.listenToPull(r, string(r.nextInbox))
			r.pull, r.nextInbox = r.nextPull, r.nextInbox[:0]
		}
	}
}

// Waiting is a reader whose connection has ended while the server owed it heartbeats.
type Waiting struct {
	key    string
	reader pullReader
}

// Inbox returns the subject to which the program subscribes again if that reader still waits.
func (w *Waiting) Inbox() string { return w.reader.inbox }

// AllWaiting returns such readers. After a reconnect, nats.js sends no pull request to a consumer that is gone.
func (t *Tracker) AllWaiting() (all []*Waiting) {
	for key, r := range t.pulls {
		if r.awaited > 0 {
			all = append(all, &Waiting{key, *r})
		}
	}
	return all
}

// Adopt continues a reader from an earlier connection.
func (t *Tracker) Adopt(w *Waiting, now time.Time) []Action {
	t.actions = t.actions[:0]
	if t.pulls[w.key] == nil && len(t.pulls) < maxReaders {
		t.prepare(now)
		r := w.reader
		t.pulls[w.key], t.pullAt[r.inbox] = &r, &r
		t.act(Listen, r.inbox)
	}
	return t.actions
}
