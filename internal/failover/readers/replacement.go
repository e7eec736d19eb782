package readers

//vigil:pure

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// createTimeout is when nats.go gives up an attempt to replace an ordered consumer. The next one follows after 1 s or more.
const createTimeout = 10 * time.Second

// randomName matches the name that nats.go chooses for an ordered consumer. Several programs may share any other name.
var randomName = regexp.MustCompile(`^[0-9A-Za-z]{22}_[0-9]+$`)

var errNoAnswer = errors.New("a watch or an ordered consumer cannot continue, because JetStream does not answer; " +
	"check the servers of the stream, and whether other messages fill a slow connection")

// replacement has a library's attempts to replace one consumer, until one succeeds.
type replacement struct {
	key    string
	stream streamID

	// The latest attempt.
	consumer    string
	requestedAt time.Time
	inbox       string // empty after its answer
	isOverdue   bool

	mayDelete       bool
	hasDeletedLast  bool // at the timeout of the previous attempt
	awaitsOwnDelete bool // the next request that deletes the consumer is the Tracker's own

	refusal refusal
	alarm   alarm
}

// isWatch reports whether these are the settings of an ordered push consumer, as for a watch or a download.
func isWatch(c *jsapi.ConsumerConfig) bool {
	return c.DeliverSubject != "" && c.FlowControl && c.AckPolicy == jsapi.AckNone && c.Durable == ""
}

// isReplacement reports whether a library has chosen these settings to continue an ordered consumer. The program itself
// gets the error of any other request.
func isReplacement(c *jsapi.ConsumerConfig) bool {
	if c.DeliverSubject != "" {
		return isWatch(c) && c.StartSeq > 0
	}
	_, suffix, hasSuffix := strings.CutLast(c.Name, "_")
	serial, _ := strconv.Atoi(suffix)
	return hasSuffix && serial > 1 && c.Memory && c.AckPolicy == jsapi.AckNone && c.Durable == "" && c.Replicas == 1
}

func (t *Tracker) handleCreate(request request, op *wire.Op, now time.Time) {
	var create jsapi.Create
	c := &create.Config
	if !bytes.Contains(op.Payload(), []byte(`"none"`)) || json.Unmarshal(op.Payload(), &create) != nil || !isReplacement(c) {
		return
	}
	stream := request.streamID()
	key := stream.subject(deleteVerb, c.Name)
	if isWatch(c) || t.IsProxy { // each attempt has another name, also for an ordered consumer of nats.js
		key = fmt.Sprintf("%s %d %.*s", stream, c.StartSeq, maxNames, strings.Join(c.AllFilters(), " "))
	}
	r := t.replacements[key]
	switch {
	case r == nil && len(t.replacements) >= maxReaders:
		return
	case r == nil:
		t.prepare(now)
		r = &replacement{key: key, stream: stream}
		t.replacements[key] = r
	case r.inbox != "" && !r.isOverdue: // the library has given up the last attempt sooner
		r.refusal.add(errNoAnswer, now)
	}
	t.listenToReplacement(r, string(op.Reply))
	r.consumer, r.requestedAt, r.isOverdue = string(request.consumer), now, false
	// The consumer may exist, and its answer only wait behind a download. The next one must then start at the same message.
	hasFixedStart := c.StartSeq > 0 || c.StartTime != nil || c.DeliverPolicy == jsapi.DeliverAll
	r.mayDelete = !t.IsProxy && !isWatch(c) && hasFixedStart && randomName.MatchString(r.consumer)
	t.tickBy(now.Add(createTimeout))
}

// listenToReplacement replaces the inbox of r. An empty one ends the listening.
func (t *Tracker) listenToReplacement(r *replacement, inbox string) {
	if t.replacementAt[r.inbox] == r {
		delete(t.replacementAt, r.inbox)
		t.act(StopListening, r.inbox)
	}
	r.inbox = inbox
	if inbox != "" {
		t.replacementAt[inbox] = r
		t.act(Listen, inbox)
	}
}

func (t *Tracker) forgetReplacement(key string) {
	if r := t.replacements[key]; r != nil {
		t.listenToReplacement(r, "")
		delete(t.replacements, key)
	}
}

// handleCreated gets the answer to the latest attempt.
func (t *Tracker) handleCreated(r *replacement, a Answer, now time.Time) {
	t.listenToReplacement(r, "")
	if len(a.Body) == 0 { // no responders
		r.refusal.add(errNoAnswer, now)
		return
	}
	consumer := new(jsapi.Consumer)
	if err := jsapi.Decode(a.Body, consumer); err != nil {
		r.refusal.add(fmt.Errorf("a watch or an ordered consumer cannot continue (%.200v); check the stream and its limits", err), now)
		return
	}
	t.forgetReplacement(r.key)
	t.addPosition(r.stream, consumer, now)
}

func (t *Tracker) judgeReplacements(facts Facts, now time.Time) {
	for key, r := range t.replacements {
		if now.Sub(r.requestedAt) > maxPause {
			t.forgetReplacement(key)
			continue
		}
		if r.inbox != "" && !r.isOverdue {
			t.checkTimeout(r, now)
		}
		if r.alarm.err == nil {
			r.refusal.excuseBefore(facts.outageEnd(now))
		}
		var reason error
		if r.refusal.hasLasted() {
			reason = r.refusal.cause
		}
		t.judge(&r.alarm, r.stream, reason)
	}
}

// checkTimeout also cures an ordered consumer that a cluster has assigned to a dead server. nats.go repeats the name, and so
// gets the same server each time. It has given up this attempt, so the consumer has no reader, if it exists at all.
func (t *Tracker) checkTimeout(r *replacement, now time.Time) {
	if due := r.requestedAt.Add(createTimeout); now.Before(due) {
		t.tickBy(due)
		return
	}
	r.isOverdue = true
	r.refusal.add(errNoAnswer, now)
	// Only after every other attempt: a living server may need more time, and the next attempt then finds the consumer.
	r.hasDeletedLast = r.mayDelete && !r.hasDeletedLast
	if r.hasDeletedLast {
		r.awaitsOwnDelete = true
		t.act(DeleteConsumer, r.stream.subject(deleteVerb, r.consumer))
	}
}
