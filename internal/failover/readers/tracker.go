package readers

//vigil:pure

import (
	"fmt"
	"maps"
	"time"

	"vigil/internal/base/clienterr"
	"vigil/internal/base/moment"
	"vigil/internal/protocol/wire"
)

const (
	// round is the time between two judgements of all readers.
	round = 2 * time.Second
	// reportAfter is longer than an election, and than a program needs to start its reader again.
	reportAfter = 15 * time.Second
	// maxPause is longer than a library's pause between two refused requests.
	maxPause = 70 * time.Second
	// maxReaders limits the readers of each kind, so that a client cannot fill the proxy's memory. Further ones are ignored.
	maxReaders = 4096
	// maxNames and maxInbox do the same for the bytes of a reader's names, and of its inbox.
	maxNames, maxInbox = 600, 256
)

// ActionKind is what the driver must do.
type ActionKind uint8

const (
	Listen         ActionKind = iota // pass the messages with Subject to HandleAnswer
	StopListening                    // end that
	Report                           // a reader of Stream has become deaf, because of Err
	AskForStream                     // send an empty request to Subject, and pass its answer to HandleStream
	DeleteConsumer                   // send an empty request to Subject
)

// Action is a decision of a Tracker.
type Action struct {
	Kind    ActionKind
	Subject string
	Stream  string
	Err     error
}

// Receiver is what a driver knows about the code that gets a status.
type Receiver uint8

const (
	AnyLibrary   Receiver = iota
	AnyGoReader           // some function of nats.go
	Consume               // nats.go's Consume, which ends without an error if its consumer is deleted
	ReturnsError          // Fetch or Next, which pass a status on to the program
)

// Answer is a message of the server that is not from a stream.
type Answer struct {
	Code, Description string // of its status; both are empty without one
	Body              []byte
	Receiver          Receiver
}

// Facts describes the connection at a Tick.
type Facts struct {
	WorksSince   time.Time       // zero in an outage
	Unsubscribed map[string]bool // those subjects of SubjectsToCheck for which the program has no subscription
}

// Tracker follows the readers of one connection. The zero value is that of the guard.
//
// Each method returns its actions in a slice that is valid until the next call.
type Tracker struct {
	// IsProxy is set for the proxy. It calls HandleDeliveries, and gets no action that sends a request.
	IsProxy bool
	Program Program

	pulls        map[string]*pullReader // by the subject of their requests
	replacements map[string]*replacement
	positions    map[string]*position // by the subject that deletes their consumer

	// The readers that wait for an answer to an inbox.
	pullAt        map[string]*pullReader
	replacementAt map[string]*replacement

	nextRound time.Time // zero without readers
	nextTick  time.Time
	err       error
	actions   []Action
}

// HandleRequest gets a message of the program, before it is sent.
func (t *Tracker) HandleRequest(op *wire.Op, now time.Time) []Action {
	t.actions = t.actions[:0]
	r, ok := parseRequest(op.Subject)
	if !ok || op.Reply == nil || len(r.api)+len(r.stream)+len(r.consumer) > maxNames || len(op.Reply) > maxInbox {
		return nil
	}
	switch r.verb {
	case pullVerb:
		t.handlePull(r, op, now)
	case createVerb:
		t.handleCreate(r, op, now)
	case deleteVerb:
		t.Program.addDeletion(op.Subject, now)
		t.handleDelete(r.streamID(), string(r.consumer), now)
	case deleteStreamVerb:
		t.Program.addDeletion(op.Subject, now)
		t.forgetStream(r.streamID(), now)
	}
	return t.actions
}

// handleDelete forgets a consumer that the program ends on purpose.
func (t *Tracker) handleDelete(stream streamID, consumer string, now time.Time) {
	subject := stream.subject(deleteVerb, consumer)
	if r := t.replacements[subject]; r != nil && r.awaitsOwnDelete {
		r.awaitsOwnDelete = false
		return
	}
	t.forgetReplacement(subject)
	t.deletePull(stream.subject(pullVerb, consumer), now)
	delete(t.positions, subject)
}

func (t *Tracker) forgetStream(stream streamID, now time.Time) {
	for key, r := range t.pulls {
		if r.stream == stream {
			t.deletePull(key, now)
		}
	}
	for key, r := range t.replacements {
		if r.stream == stream {
			t.forgetReplacement(key)
		}
	}
	maps.DeleteFunc(t.positions, func(_ string, p *position) bool { return p.stream == stream })
}

// HandleAnswer gets a message to an inbox. It ignores one to which no reader listens.
func (t *Tracker) HandleAnswer(inbox string, a Answer, now time.Time) []Action {
	t.actions = t.actions[:0]
	if r := t.pullAt[inbox]; r != nil {
		r.handleStatus(a, now)
	}
	if r := t.replacementAt[inbox]; r != nil {
		t.handleCreated(r, a, now)
	}
	return t.actions
}

// SubjectsToCheck returns the subjects for which the next Tick must know whether the program still subscribes to them.
// Healthy readers need none.
func (t *Tracker) SubjectsToCheck(now time.Time) (subjects []string) {
	for _, r := range t.pulls {
		if r.refusal.cause != nil || r.isSilent(now) {
			subjects = append(subjects, r.inbox)
		}
	}
	for _, p := range t.positions {
		if p.subject != "" && (p.obstacle != nil || !now.Before(p.lookAt)) {
			subjects = append(subjects, p.subject)
		}
	}
	return subjects
}

// NextTick returns when Tick is due. It is zero while there is no reader.
func (t *Tracker) NextTick() time.Time { return t.nextTick }

// Tick judges all readers.
func (t *Tracker) Tick(facts Facts, now time.Time) []Action {
	t.actions, t.err = t.actions[:0], nil
	if !now.Before(t.nextRound) {
		t.nextRound = now.Add(round)
	}
	t.nextTick = t.nextRound
	t.judgePulls(facts, now)
	t.judgeReplacements(facts, now)
	t.judgePositions(facts, now)
	if len(t.pulls)+len(t.replacements)+len(t.positions) == 0 {
		*t = Tracker{IsProxy: t.IsProxy, Program: t.Program, actions: t.actions} // frees the maps
	}
	return t.actions
}

// Err returns the error of a reader that was deaf at the last Tick, or nil. Of several, it always chooses the same.
func (t *Tracker) Err() error { return t.err }

// Stop forgets all readers.
func (t *Tracker) Stop() []Action {
	t.actions = t.actions[:0]
	for key := range t.pulls {
		t.forgetPull(key)
	}
	for key := range t.replacements {
		t.forgetReplacement(key)
	}
	*t = Tracker{IsProxy: t.IsProxy, Program: t.Program, actions: t.actions}
	return t.actions
}

// prepare is called before a reader is added.
func (t *Tracker) prepare(now time.Time) {
	if !t.nextRound.IsZero() {
		return
	}
	t.nextRound = now.Add(round)
	t.nextTick = t.nextRound
	t.pulls, t.pullAt = make(map[string]*pullReader), make(map[string]*pullReader)
	t.replacements, t.replacementAt = make(map[string]*replacement), make(map[string]*replacement)
	t.positions = make(map[string]*position)
}

func (t *Tracker) tickBy(at time.Time) { t.nextTick = moment.First(t.nextTick, at) }

func (t *Tracker) act(kind ActionKind, subject string) {
	t.actions = append(t.actions, Action{Kind: kind, Subject: subject})
}

// alarm is the report about one reader.
type alarm struct {
	err error // nil while the reader is not reported
}

// judge applies the reason why a reader is deaf, or nil. The first reason stays until the reader works.
func (t *Tracker) judge(a *alarm, stream streamID, reason error) {
	switch {
	case reason == nil:
		a.err = nil
		return
	case a.err == nil:
		a.err = &clienterr.Obstacle{Err: fmt.Errorf("stream %s: %w", stream.name, reason)}
		t.actions = append(t.actions, Action{Kind: Report, Stream: stream.name, Err: reason})
	}
	if t.err == nil || a.err.Error() < t.err.Error() {
		t.err = a.err
	}
}

// refusal is a run of requests that the server has refused. The zero value means that it has accepted the last one.
type refusal struct {
	cause       error // of the latest
	first, last time.Time
}

func (r *refusal) add(cause error, now time.Time) {
	if r.cause == nil {
		r.first = now
	}
	r.cause, r.last = cause, now
}

// excuseBefore ignores the refusals before t.
func (r *refusal) excuseBefore(t time.Time) { r.first = moment.Max(r.first, t) }

func (r *refusal) hasLasted() bool { return r.cause != nil && r.last.Sub(r.first) >= reportAfter }

// outageEnd returns the time up to which an outage explains refusals and silence.
func (f Facts) outageEnd(now time.Time) time.Time {
	if f.WorksSince.IsZero() {
		return now
	}
	return f.WorksSince
}
