package publisher

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"vigil/connection"
	"vigil/internal/base/fifo"
	"vigil/internal/client"
	"vigil/internal/protocol/jsapi"
)

// trial is a message of StoreAsync in the loop of Store. The later messages to its subject wait for it. If a known stream
// has not answered, all of that stream's messages wait for up to maxStreamHold, and so keep their order.
type trial struct {
	silent    string      // that stream, as in PendingStore.holder; or ""
	isTooOld  bool        // maxStreamHold has passed
	answers   *replyQueue // nil while it is parked
	began     time.Time
	cancel    context.CancelFunc
	hasOthers bool  // later messages wait for it
	wasAway   bool  // storeCall.wasAway of its earlier turns
	why       error // the reason for its latest delay, or nil
}

// maxStreamHold outlasts an election. A subject can also be silent for good, if it was removed or a leaf connection denies it.
const maxStreamHold = jsapi.ElectionTimeout

// lane has the trials that share maxRunning. A full stream can occupy its lane without end.
type lane struct {
	stream  string          // has refused the first attempts, or is trial.silent; or ""
	running int             // goroutines
	parked  []*PendingStore // trials without a goroutine, in order; some may have got their result meanwhile
}

// maxRunning limits the trials of a lane. If subjects have an ID, each message has its own, and each can query the API.
const maxRunning = 32

func (s *PendingStore) hasLeftTrial() bool { return s.state != inTrial }

// retryOverdue is called when a check has ended. The ack of an older message is progress: the later ones may wait on a slow link
// between the servers, where copies would only add to the delay. The caller holds mu.
func (q *storeQueue) retryOverdue(cause error) {
	for s := range q.list.all() {
		isOverdue := cause == client.ErrOverdue && s.round < q.round && s.number < q.oldestAcked
		if s.state == sent && (isOverdue || q.findTrial(s) != nil) {
			q.retry(s, answer{err: client.ErrOverdue}, "")
		}
	}
}

// findTrial returns the trial for which s must wait, or nil. The caller holds mu.
func (q *storeQueue) findTrial(s *PendingStore) *trial {
	if t := q.trials[s.subject]; t != nil || len(q.bySilent) == 0 {
		return t
	}
	if t := q.bySilent[q.holderOf(s)]; t != nil && !t.isTooOld {
		return t
	}
	return nil
}

// streamToHold returns the stream whose messages would wait for a new trial of s, or "". The caller holds mu.
func (q *storeQueue) streamToHold(s *PendingStore) string {
	if holder := q.holderOf(s); q.bySilent[holder] == nil {
		return holder
	}
	return ""
}

// endHold releases the other subjects of the stream of t.
func (q *storeQueue) endHold(t *trial) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bySilent[t.silent] == t {
		t.isTooOld = true
		q.sendWaiting(t)
	}
}

// holderOf returns PendingStore.holder. It searches all streams only once for a message. The caller holds mu.
func (q *storeQueue) holderOf(s *PendingStore) string {
	if s.holder == nil {
		s.holder = new("")
		if ids := q.p.streams.listedHolders(s.subject); len(ids) == 1 {
			*s.holder = string(ids[0].domain) + " " + ids[0].name
		}
	}
	return *s.holder
}

// retryEarlier is called if s has found no stream. Earlier messages to its stream that have no answer may have gone to a dead
// leader, and must be stored first. The caller holds mu.
func (q *storeQueue) retryEarlier(s *PendingStore) {
	if q.findTrial(s) != nil {
		return
	}
	holder := q.streamToHold(s)
	for earlier := q.list.first; earlier != s; earlier = earlier.next {
		if earlier.state == sent && (earlier.subject == s.subject || holder != "" && q.holderOf(earlier) == holder) {
			q.retry(earlier, answer{err: client.ErrOverdue}, "")
		}
	}
}

// retry starts a trial for a message in the state sent, or lets it wait. first is the outcome of its attempt, and stream
// the source of that answer. The caller holds mu.
func (q *storeQueue) retry(s *PendingStore, first answer, stream string) {
	s.holder = nil // the stream may have been deleted
	if t := q.findTrial(s); t != nil {
		s.discard(first)
		q.setState(s, waiting)
		t.hasOthers = true
		return
	}
	t := &trial{began: time.Now(), cancel: func() {}}
	q.trials[s.subject] = t
	if stream == "" && q.streamToHold(s) != "" {
		t.silent = q.holderOf(s)
		q.bySilent[t.silent] = t
		time.AfterFunc(maxStreamHold, func() { q.endHold(t) })
	}
	stream = cmp.Or(stream, t.silent) // a lane for each of many silent streams would flood the server
	q.setState(s, inTrial)
	l := q.lanes[stream]
	if l == nil {
		l = &lane{stream: stream}
		q.lanes[stream] = l
	}
	if l.running < maxRunning {
		t.answers = newReplyQueue()
		t.answers.add(first)
		q.startTrial(l, s, t.began)
		return
	}
	s.discard(first)
	if len(l.parked) >= 2*maxInFlight { // at least half of them have their result
		l.parked = slices.DeleteFunc(l.parked, (*PendingStore).hasLeftTrial)
	}
	l.parked = append(l.parked, s)
}

// discard counts an outcome that no trial gets. A copy with an answer cannot be the cause of a later conflict.
func (s *PendingStore) discard(a answer) {
	if a.err != client.ErrOverdue {
		s.receipt.CountAnswer()
	}
}

// startTrial runs the loop of Store in a goroutine. The caller holds mu.
func (q *storeQueue) startTrial(l *lane, s *PendingStore, began time.Time) {
	ctx, cancel := context.WithCancel(context.Background())
	t, content := q.trials[s.subject], bytes.Clone(*s.content) // the trial may outlast the result
	call := q.p.newStoreCall(ctx, &Msg{Subject: s.subject, Data: content[s.headerSize:]}, content[:s.headerSize])
	call.reply, call.answers, call.receipt, call.began = string(q.appendReply(nil, s)), t.answers, s.receipt, began
	call.isAsync, call.isOverdue, call.wasAway = true, true, t.wasAway
	call.othersWait = func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(l.parked) > 0
	}
	call.recordDelay = func(why error) error { return q.recordDelay(t, why) }
	t.cancel = cancel
	l.running++
	go func() { // Ends with its result, or in rewind. Nothing waits for it.
		stored, err := call.store(ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		l.running--
		if q.isSealed || errors.Is(err, connection.ErrClosed) {
			return
		}
		switch {
		case q.trials[s.subject] != t:
		case err == errTurnIsOver:
			cancel()
			t.answers, t.wasAway, l.parked = nil, call.wasAway, append(l.parked, s)
		default:
			q.endTrial(s, t, stored, err)
		}
		q.startParked(l, err)
	}()
}

// startParked fills a lane again after a trial has ended with lastErr. The caller holds mu.
func (q *storeQueue) startParked(l *lane, lastErr error) {
	for l.running < maxRunning && len(l.parked) > 0 {
		s := l.parked[0]
		l.parked = fifo.Drop(l.parked, 1)
		if s.hasLeftTrial() {
			continue
		}
		t, began := q.trials[s.subject], time.Now()
		if errors.Is(lastErr, ErrNoStream) { // its wait for that error has passed, too
			began = t.began
		}
		t.answers = newReplyQueue()
		q.startTrial(l, s, began)
	}
	if l.running == 0 {
		delete(q.lanes, l.stream)
	}
}

// endTrial passes the result of a trial to its message, and releases those that wait. The caller holds mu.
func (q *storeQueue) endTrial(s *PendingStore, t *trial, stored Stored, err error) {
	if err == nil {
		q.finish(s, stored, nil)
	} else {
		q.fail(s, err)
	}
	if !t.hasOthers || !errors.Is(err, ErrNoStream) && !errors.Is(err, errNoAck) {
		return
	}
	for other := range q.list.all() { // each would need as long for the same error
		hasSameStream := t.silent != "" && errors.Is(err, errNoAck) && q.holderOf(other) == t.silent
		if other.state == waiting && (other.subject == s.subject || hasSameStream) {
			q.fail(other, err)
		}
	}
}

// removeTrial is called when s has its result. The messages that have waited for it are sent next. The caller holds mu.
func (q *storeQueue) removeTrial(s *PendingStore) {
	t := q.trials[s.subject]
	t.cancel()
	delete(q.trials, s.subject)
	delete(q.bySilent, t.silent)
	q.sendWaiting(t)
}

// sendWaiting makes run look again at the messages that have waited for t. The caller holds mu.
func (q *storeQueue) sendWaiting(t *trial) {
	if t.hasOthers {
		q.cursor, q.window = q.list.first, minWindow
	}
	signal(q.wake)
}
