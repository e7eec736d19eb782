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
	"vigil/internal/base/wait"
	"vigil/internal/client"
	"vigil/internal/protocol/jsapi"
)

// retry is a message of StoreAsync in the loop of Store. The later messages to its subject wait for it. If a known stream
// has not answered, all of that stream's messages wait for up to maxStreamHold, and so keep their order.
type retry struct {
	silentStream string      // that stream, as in PendingStore.stream; or ""
	isTooOld     bool        // maxStreamHold has passed
	answers      *replyQueue // nil while it is parked
	began        time.Time
	cancel       context.CancelFunc
	hasOthers    bool  // later messages wait for it
	wasAway      bool  // storeCall.wasAway of its earlier turns
	why          error // the reason for its latest delay, or nil
}

// maxStreamHold outlasts an election. A subject can also be silent for good, if it was removed or a leaf connection denies it.
const maxStreamHold = jsapi.ElectionTimeout

// lane has the retries that share maxRunning. A full stream can occupy its lane without end.
type lane struct {
	stream  string          // has refused the first attempts, or is retry.silentStream; or ""
	running int             // goroutines
	parked  []*PendingStore // retries without a goroutine, in order; some may have got their result meanwhile
}

// maxRunning limits the retries of a lane. If subjects have an ID, each message has its own, and each can query the API.
const maxRunning = 32

func (s *PendingStore) hasLeftRetry() bool { return s.state != retrying }

// retryOverdue is called when a check has ended. The ack of an older message is progress: the later ones may wait on a slow link
// between the servers, where copies would only add to the delay. The caller holds mu.
func (q *storeQueue) retryOverdue(cause error) {
	for s := range q.list.all() {
		isOverdue := cause == client.ErrOverdue && s.round < q.round && s.number < q.oldestAcked
		if s.state == sent && (isOverdue || q.findRetry(s) != nil) {
			q.retryOrWait(s, answer{err: client.ErrOverdue}, "")
		}
	}
}

// findRetry returns the retry for which s must wait, or nil. The caller holds mu.
func (q *storeQueue) findRetry(s *PendingStore) *retry {
	if r := q.retries[s.subject]; r != nil || len(q.retryByStream) == 0 {
		return r
	}
	if r := q.retryByStream[q.streamOf(s)]; r != nil && !r.isTooOld {
		return r
	}
	return nil
}

// streamToHold returns the stream whose messages would wait for a new retry of s, or "". The caller holds mu.
func (q *storeQueue) streamToHold(s *PendingStore) string {
	if stream := q.streamOf(s); q.retryByStream[stream] == nil {
		return stream
	}
	return ""
}

// endHold releases the other subjects of the stream of r.
func (q *storeQueue) endHold(r *retry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.retryByStream[r.silentStream] == r {
		r.isTooOld = true
		q.sendWaiting(r)
	}
}

// streamOf returns PendingStore.stream. It searches all streams only once for a message. The caller holds mu.
func (q *storeQueue) streamOf(s *PendingStore) string {
	if s.stream == nil {
		s.stream = new("")
		if ids := q.p.streams.listedHolders(s.subject); len(ids) == 1 {
			*s.stream = string(ids[0].domain) + " " + ids[0].name
		}
	}
	return *s.stream
}

// retryEarlier is called if s has found no stream. Earlier messages to its stream that have no answer may have gone to a dead
// leader, and must be stored first. The caller holds mu.
func (q *storeQueue) retryEarlier(s *PendingStore) {
	if q.findRetry(s) != nil {
		return
	}
	stream := q.streamToHold(s)
	for earlier := q.list.first; earlier != s; earlier = earlier.next {
		if earlier.state == sent && (earlier.subject == s.subject || stream != "" && q.streamOf(earlier) == stream) {
			q.retryOrWait(earlier, answer{err: client.ErrOverdue}, "")
		}
	}
}

// retryOrWait starts a retry for a message in the state sent, or lets it wait. first is the outcome of its attempt, and stream
// the source of that answer. The caller holds mu.
func (q *storeQueue) retryOrWait(s *PendingStore, first answer, stream string) {
	s.stream = nil // the stream may have been deleted
	if r := q.findRetry(s); r != nil {
		s.countUnusedAnswer(first)
		q.setState(s, waiting)
		r.hasOthers = true
		return
	}
	r := &retry{began: time.Now(), cancel: func() {}}
	q.retries[s.subject] = r
	if stream == "" && q.streamToHold(s) != "" {
		r.silentStream = q.streamOf(s)
		q.retryByStream[r.silentStream] = r
		time.AfterFunc(maxStreamHold, func() { q.endHold(r) })
	}
	stream = cmp.Or(stream, r.silentStream) // a lane for each of many silent streams would flood the server
	q.setState(s, retrying)
	l := q.lanes[stream]
	if l == nil {
		l = &lane{stream: stream}
		q.lanes[stream] = l
	}
	if l.running < maxRunning {
		r.answers = newReplyQueue()
		r.answers.add(first)
		q.startRetry(l, s, r.began)
		return
	}
	s.countUnusedAnswer(first)
	if len(l.parked) >= 2*maxInFlight { // at least half of them have their result
		l.parked = slices.DeleteFunc(l.parked, (*PendingStore).hasLeftRetry)
	}
	l.parked = append(l.parked, s)
}

// countUnusedAnswer counts an outcome that no retry gets. A copy with an answer cannot be the cause of a later conflict.
func (s *PendingStore) countUnusedAnswer(a answer) {
	if a.err != client.ErrOverdue {
		s.receipt.CountAnswer()
	}
}

// startRetry runs the loop of Store in a goroutine. The caller holds mu.
func (q *storeQueue) startRetry(l *lane, s *PendingStore, began time.Time) {
	ctx, cancel := context.WithCancel(context.Background())
	r, content := q.retries[s.subject], bytes.Clone(*s.content) // the retry may outlast the result
	call := q.p.newStoreCall(ctx, &Msg{Subject: s.subject, Data: content[s.headerSize:]}, content[:s.headerSize])
	call.reply, call.answers, call.receipt, call.began = string(q.appendReply(nil, s)), r.answers, s.receipt, began
	call.isAsync, call.isOverdue, call.wasAway = true, true, r.wasAway
	call.othersWait = func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(l.parked) > 0
	}
	call.recordDelay = func(why error) error { return q.recordDelay(r, s.subject, why) }
	r.cancel = cancel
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
		case q.retries[s.subject] != r:
		case err == errTurnIsOver:
			cancel()
			r.answers, r.wasAway, l.parked = nil, call.wasAway, append(l.parked, s)
		default:
			q.endRetry(s, r, stored, err)
		}
		q.startParked(l, err)
	}()
}

// startParked fills a lane again after a retry has ended with lastErr. The caller holds mu.
func (q *storeQueue) startParked(l *lane, lastErr error) {
	for l.running < maxRunning && len(l.parked) > 0 {
		s := l.parked[0]
		l.parked = fifo.Drop(l.parked, 1)
		if s.hasLeftRetry() {
			continue
		}
		r, began := q.retries[s.subject], time.Now()
		if errors.Is(lastErr, ErrNoStream) { // its wait for that error has passed, too
			began = r.began
		}
		r.answers = newReplyQueue()
		q.startRetry(l, s, began)
	}
	if l.running == 0 {
		delete(q.lanes, l.stream)
	}
}

// endRetry passes the result of a retry to its message, and releases those that wait. The caller holds mu.
func (q *storeQueue) endRetry(s *PendingStore, r *retry, stored Stored, err error) {
	if err == nil {
		q.finish(s, stored, nil)
	} else {
		q.fail(s, err)
	}
	if !r.hasOthers || !errors.Is(err, ErrNoStream) && !errors.Is(err, errNoAck) {
		return
	}
	for other := range q.list.all() { // each would need as long for the same error
		hasSameStream := r.silentStream != "" && errors.Is(err, errNoAck) && q.streamOf(other) == r.silentStream
		if other.state == waiting && (other.subject == s.subject || hasSameStream) {
			q.fail(other, err)
		}
	}
}

// removeRetry is called when s has its result. The messages that have waited for it are sent next. The caller holds mu.
func (q *storeQueue) removeRetry(s *PendingStore) {
	r := q.retries[s.subject]
	r.cancel()
	delete(q.retries, s.subject)
	delete(q.retryByStream, r.silentStream)
	q.sendWaiting(r)
}

// sendWaiting makes run look again at the messages that have waited for r. The caller holds mu.
func (q *storeQueue) sendWaiting(r *retry) {
	if r.hasOthers {
		q.cursor, q.window = q.list.first, minWindow
	}
	wait.Signal(q.wake)
}
