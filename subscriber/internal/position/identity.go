package position

import (
	"time"

	"vigil/internal/protocol/jsapi"
)

// state is the state of an Identity. The package's comment has the transitions.
type state uint8

const (
	unproved state = iota
	proved
	confirming // the first delivery must be our last message again
	watching   // proved, and the first delivery may be our last message again
	awaited    // a replicated stream ends before the known end; its leader may only write late
	doubted    // a new consumer has not repeated our last message
	replaced   // like doubted, but its message shows another stream
)

// Identity decides whether a stream is still the one that a reader has read. Only this file changes its state.
type Identity struct {
	state state
	end   knownEnd // deliveries move it only while no question is open
	// wasDoubted only counts in the state awaited. It is set if that has followed doubted, so the next start trusts nothing.
	wasDoubted bool
	// hasBreak is set from a sign that the sequences may not continue until the ledger has recorded it.
	hasBreak bool
	// needsRestart is set from a finding that only a start can settle until the next consumer has started.
	needsRestart bool

	// Only a Cursor sets these, at each start.
	created  time.Time // of the stream; zero without a position
	lastTime time.Time // of its last message
	// hasOtherCreation is set if created has changed, until a delivery confirms the stream. nats-server up to 2.14 may
	// change that time at a restart.
	hasOtherCreation bool

	starting, started startRecord // of the present start, and of the last one that has succeeded
	ahead             aheadWatch
}

// Connection is the connection of a start.
type Connection struct {
	ServerID string
	Number   int64
}

type startRecord struct {
	Connection
	streamCreated time.Time
}

// place has the facts of a Cursor that the rules need.
type place struct {
	last     ID     // the last received message; its sequence is 0 after a jump
	position uint64 // of the ledger
}

func (i *Identity) allowsNoneMissed() bool {
	return !i.hasBreak && (i.state == proved || i.state == watching || i.state == awaited)
}

func (i *Identity) hasOpenQuestion() bool { return i.state >= awaited }

func (i *Identity) isDoubted() bool { return i.state == doubted || i.state == awaited && i.wasDoubted }

func (i *Identity) hasPosition() bool { return !i.created.IsZero() }

// addBreak records that the stream's sequences may not continue from the reader's position.
func (i *Identity) addBreak() { i.hasBreak = true }

func (i *Identity) takeBreak() (hadBreak bool) {
	hadBreak, i.hasBreak = i.hasBreak, false
	return hadBreak
}

// accept makes the stream as it is now the basis of later checks.
func (i *Identity) accept(s *jsapi.Stream) { i.state, i.end = proved, endOf(s) }

// isNew reports whether s is another stream with the name of the one that we have read. With another creation time, it
// is the same only if it still has a message from before our position, and has not become shorter, or is a restored
// one. Without such a message, we report a new stream, but deliver nothing twice.
func (i *Identity) isNew(s *jsapi.Stream, at place) bool {
	if i.state == replaced {
		return true
	}
	if !i.hasPosition() || i.created.Equal(s.Created) {
		return false
	}
	first := s.State.FirstTime
	hasMessage := s.State.Messages > 0 && !first.IsZero()
	isFirstOld := !first.After(i.lastTime) || first.UnixNano() <= at.last.stored
	isShorter := s.State.LastSeq < at.position && !s.IsReplicated() // a leader may write late
	isRestored := s.HasOlderMessage() && s.Config.Mirror == nil
	return !hasMessage || !isFirstOld || isShorter && !isRestored
}

// BeginStart is called before the request for the stream. A later known end may be newer than the answer.
func (i *Identity) BeginStart() *Inquiry {
	return &Inquiry{end: i.end, isAwaited: i.state == awaited, isDoubted: i.isDoubted()}
}

// plan records the answers of a start. If the stream looks new, only a consumer that has kept an old position needs
// the check: the stream may be the old one, whose limits have removed all old messages.
func (i *Identity) plan(q *Inquiry, s *jsapi.Stream, c *jsapi.Consumer, conn Connection, isNew bool) {
	q.stream, q.consumer, q.isNew = s, c, isNew
	hasOldPosition := c != nil && c.Delivered.Stream > 0 && (c.Delivered.Active.IsZero() || c.Delivered.Consumer == 0)
	q.isDue = !isNew || hasOldPosition
	// A start on the same connection may follow a restart of the server that has the stream. With replicas, it mostly
	// follows an election.
	isSameProcess := conn.ServerID == i.started.ServerID && s.Created.Equal(i.started.streamCreated)
	q.hasKeptRunning = isSameProcess && (conn.Number != i.started.Number || s.IsReplicated())
	q.isTrusted = q.hasKeptRunning
	i.starting = startRecord{conn, s.Created}
}

// needsCheck reports whether a Cursor with a position in s must request evidence. Mostly, a new consumer without acks
// repeats our last message, which is a proof at no cost.
func (i *Identity) needsCheck(s *jsapi.Stream, repeatsLast bool) bool {
	return !repeatsLast || i.isDoubted() || s.State.Holes() > 0 || s.State.LastSeq < i.end.seq
}

// begin is the first transition of each start.
func (i *Identity) begin() {
	if !i.hasOpenQuestion() {
		i.state = unproved
	}
}

// action is what a Cursor must do.
type action uint8

const (
	goOn      action = iota
	skipLast         // continue, but after the last message: each consumer would omit it again
	goBack           // to the first message after a lost end
	byTime           // start after the time of the last message
	startOver        // in a new stream
	takeOver         // the position of the durable consumer
)

// conclude applies the verdict of a Cursor's start. stays is the durable consumer that was not deleted, or nil.
// cannotConfirm means that the new consumer will not repeat our last message.
func (i *Identity) conclude(q *Inquiry, stays *jsapi.Consumer, cannotConfirm bool) (a action) {
	s := q.stream
	i.begin()
	wasDoubted := i.isDoubted()
	isTrusted := (q.hasKeptRunning || s.IsReplicated()) && !cannotConfirm && !wasDoubted
	switch q.verdict.kind {
	case endNotChecked:
		return goOn
	case endAwaited:
		switch {
		case stays == nil && wasDoubted:
			i.state = doubted
			return goOn
		case stays == nil: // the new consumer shows more
			i.state = proved
			return goOn
		case !q.isConsumerBehind || stays.SeemsAheadOf(s):
			i.state, i.wasDoubted = awaited, wasDoubted
			return goOn
		}
		i.addBreak() // the consumer has gone back with its stream, so it skips nothing
	case endLost:
		i.addBreak()
		a = goBack
	case endKept:
		if wasDoubted {
			a = skipLast
		}
		if s.State.LastSeq == i.end.seq { // a state does not show the size of that message
			i.state = proved
			return a
		}
	case endRemoved:
		if !isTrusted && !s.Config.DeletesAcked() { // new messages may have been removed, too
			i.addBreak()
		}
	case endUnknown:
		if !isTrusted || i.state == awaited {
			i.addBreak()
			a = byTime
		}
	}
	i.accept(s)
	return a
}

// concludeForJobs applies the verdict of a start of Workers. A consumer that is not ahead can skip no job.
func (i *Identity) concludeForJobs(q *Inquiry) {
	if q.verdict.kind == endAwaited && q.consumer.SeemsAheadOf(q.stream) {
		i.state = awaited
		return
	}
	i.accept(q.stream)
	if q.verdict.kind != endLost {
		i.awaitDelivered(q.consumer, q.stream)
	}
}

// awaitDelivered makes a consumer's last delivery the known end, if its replicated stream ends before that. s must be the
// later state. The time of the message is unknown, but a leader that only writes late has given it a time before s.
func (i *Identity) awaitDelivered(c *jsapi.Consumer, s *jsapi.Stream) {
	if seenAt := unixNano(s.Timestamp); s.IsReplicated() && c.SeemsAheadOf(s) && c.Delivered.Consumer > 0 && seenAt > 0 {
		i.state, i.wasDoubted = awaited, false
		i.end = knownEnd{ID: ID{seq: c.Delivered.Stream}, seenAt: seenAt}
	}
}

// enter records the stream in which a consumer starts. Only a new consumer that continues at our position can confirm it.
func (i *Identity) enter(s *jsapi.Stream, continues, isExisting bool) {
	if !continues {
		i.accept(s)
	}
	i.hasOtherCreation = continues && !isExisting && (i.hasOtherCreation || !i.created.Equal(s.Created))
	i.created, i.lastTime = s.Created, s.State.LastTime
}

// beforeNewConsumer decides how a Cursor with a position starts a new consumer. wantsTime means that the Cursor's
// sequence is not valid.
func (i *Identity) beforeNewConsumer(s *jsapi.Stream, at place, continues, wantsTime bool) action {
	isShorter := s.State.LastSeq < at.position
	switch {
	case !continues:
		i.addBreak()
		return startOver
	case wantsTime || isShorter || i.isDoubted():
		if isShorter || s.State.Removed() > 0 { // a start by time shows no removal
			i.addBreak()
		}
		i.accept(s)
		return byTime
	}
	return goOn
}

// expectLast is called if the new consumer starts with our last message.
func (i *Identity) expectLast(s *jsapi.Stream) {
	if s.State.Holes() == 0 {
		i.state = confirming
	} else if i.state == proved {
		i.state = watching
	}
}

// beforeOldConsumer decides whether a Cursor that has read continues with a durable consumer. hasSkipped means that the
// consumer has forgotten deliveries, and yet is after the Cursor.
func (i *Identity) beforeOldConsumer(s *jsapi.Stream, at place, continues, hasSkipped bool) action {
	hasLostEnd := s.State.LastSeq < at.position && at.last.stored <= s.Timestamp.UnixNano() // s may be older than our last message
	if continues && !hasLostEnd && !hasSkipped {
		return goOn
	}
	i.addBreak()
	return takeOver
}

// accepts checks a delivery of a consumer without acks, before it counts.
func (i *Identity) accepts(d *jsapi.Delivery, last ID) bool {
	if i.state != confirming && i.state != watching {
		return true
	}
	hasLastSeq := d.StreamSeq == last.seq
	switch {
	case hasLastSeq && d.Stored == last.stored:
		i.hasOtherCreation = false
	case hasLastSeq && d.Stored < last.stored && i.hasOtherCreation:
		i.doubt(replaced)
		return false
	case hasLastSeq, i.state == confirming: // in the second case, another subject may have the sequence
		i.doubt(doubted)
		return false
	}
	i.state = proved
	return true
}

// acceptDurable is accepts for a durable consumer. Its start has checked the stream already.
func (i *Identity) acceptDurable() {
	if i.state == confirming || i.state == watching {
		i.state = proved
	}
}

func (i *Identity) doubt(next state) { i.state, i.hasBreak, i.needsRestart = next, true, true }

// handleNew is called for a new message. It reports whether the stream has used a sequence again. isExpected means that
// a durable consumer owes us this message.
func (i *Identity) handleNew(d *jsapi.Delivery, last ID, isExpected bool) (isReused bool) {
	i.hasOtherCreation = false
	isReused = !isExpected && d.StreamSeq <= last.seq && d.Stored > last.stored
	if isReused {
		i.addBreak()
	}
	return isReused
}

// advance moves the known end to a message that has arrived.
func (i *Identity) advance(id ID, size int) {
	if !i.hasOpenQuestion() && (id.seq > i.end.seq || id.stored > i.end.stored || id == i.end.ID) {
		i.end.ID, i.end.maxSize, i.end.wasReceived = id, uint64(size), true
	}
}

// mayEndBacklog is called when the consumer has no more messages. It is false if our last one has not come again.
func (i *Identity) mayEndBacklog() bool {
	if i.state == confirming {
		i.doubt(doubted)
	}
	return i.state != doubted && i.state != replaced
}

// handleState applies a state of the stream while a consumer runs.
func (i *Identity) handleState(s *jsapi.Stream, at place, isDurable bool) {
	if i.isNew(s, at) {
		i.addBreak()
		i.needsRestart = i.needsRestart || !isDurable // a restore may have brought our consumer back, at an earlier position
	}
	if i.state == awaited && i.end.judgeState(s).kind != endAwaited {
		i.needsRestart = true
	}
}

// deletion is the proof that a durable consumer would skip messages.
type deletion uint8

const (
	noProof deletion = iota
	// ofOldStream is for a consumer that we may have created with a position in the old stream, just before we lost the connection.
	ofOldStream
	isAhead
	hasPassedNew
)

// proveSkipping returns the proof for Durable's own consumer. hasOtherRead means that another program has checked it, and
// has handled the new messages. An interest stream would delete its backlog with the consumer.
func (q *Inquiry) proveSkipping(hasOtherRead bool) deletion {
	c, s := q.consumer, q.stream
	switch {
	case q.isNew && c.Delivered.Consumer == 0 && c.Config.DeliverPolicy != jsapi.DeliverAll:
		return ofOldStream
	case c.IsAheadOf(s):
		return isAhead
	case q.verdict.isSkippedBy(c, s) && !hasOtherRead && s.Config.Retention != jsapi.Interest:
		return hasPassedNew
	}
	return noProof
}

// aheadWatch has a consumer that seems ahead of its replicated stream. The reader continues meanwhile.
type aheadWatch struct {
	consumer *jsapi.Consumer // its state when it first seemed ahead, or nil
	since    time.Time
	err      error // the report, until the stream reaches that position
}

// resume lets the deliveries of a new consumer count.
func (i *Identity) resume() { i.needsRestart = false }

// ConsumerStarted ends a start.
func (i *Identity) ConsumerStarted(s *jsapi.Stream, c *jsapi.Consumer, isDurable bool, now time.Time) {
	i.started = i.starting
	switch {
	case !isDurable || !s.IsReplicated() || !c.SeemsAheadOf(s):
		i.ahead = aheadWatch{}
	case i.ahead.consumer == nil:
		i.ahead = aheadWatch{consumer: c, since: now}
	}
}

// Ahead reports whether the consumer seems ahead of its stream. err is set after CheckAhead has reported that.
func (i *Identity) Ahead() (seemsAhead bool, err error) { return i.ahead.consumer != nil, i.ahead.err }

// CheckAhead applies a later state of the stream. It returns an error, once, if the consumer stays ahead.
func (i *Identity) CheckAhead(s *jsapi.Stream, now time.Time) error {
	switch w := &i.ahead; {
	case w.consumer == nil || !w.consumer.SeemsAheadOf(s):
		*w = aheadWatch{}
	case w.err == nil && w.consumer.StaysAheadOf(s, now.Sub(w.since)):
		w.err = refuseAhead(w.consumer, s)
		return w.err
	}
	return nil
}
