package subscriber_test

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"vigil/broker"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// This file has the fault in which the stream goes back to an earlier state, and then uses the lost
// sequences again.

// setback is the way in which the stream goes back.
type setback string

const (
	byPowerLoss setback = "a power loss" // the broker starts again with an older copy of its files
	byRestore   setback = "a restore"    // the broker and its connections stay

	bySlowRestore setback = "a slow restore"           // the reader sees the stream while it still fills
	atMirror      setback = "a power loss of a mirror" // it copies the lost messages again
)

// fate is what becomes of the durable consumer.
type fate string

const (
	goesBack fate = "goes back, too"
	isLost   fate = "is lost"
	isAhead  fate = "keeps its position"
)

// earlierState is what a setback returns to.
type earlierState struct {
	messages int // the length of world.messages
	firstID  int
	ackedTo  int    // the consumer has finished the messages before this ID
	dir      string // for a power loss
	archive  []byte // for a restore
}

func (s setup) isRestored() bool { return s.setback == byRestore || s.setback == bySlowRestore }

func (s *schedule) setBack() {
	if s.w.setback == atMirror {
		s.loseMirrorEnd()
	} else {
		s.loseEnd()
	}
}

// loseEnd is a step that takes the stream back to a state from a few steps before.
func (s *schedule) loseEnd() {
	w := s.w
	earlier := w.saveState()
	for range 1 + s.random.IntN(2) {
		s.publish()
		s.changeStream(s.random.IntN(2))
	}
	if earlier.firstID != w.firstID {
		return
	}
	if s.random.IntN(3) == 0 { // the reader has a backlog
		w.setHeld(true)
		s.publish()
	}
	if s.random.IntN(3) == 0 {
		w.end(oneOf(s.random, byClose, byDrain, byKill))
	}
	consumer := oneOf(s.random, goesBack, isLost, isAhead)
	if w.setback == bySlowRestore && consumer == isAhead { // no backup has such a consumer
		consumer = goesBack
	}
	if w.setback == byPowerLoss || consumer == isAhead || s.random.IntN(2) == 0 {
		w.setLink(linkCut)
	}
	end, position := len(w.current()), w.lastHandledSeq()
	if w.setback == bySlowRestore {
		s.restoreSlowly(earlier, consumer)
	} else {
		w.goBack(earlier, consumer)
	}
	refill := func() {
		target := oneOf(s.random, position-1, position, position+1, end, end+8)
		if n := target - len(w.current()); n > 0 {
			w.publish(oneOf(s.random, "a", "b", "ab", "ba", "abbb"), n)
		}
		s.changeStream(s.random.IntN(2))
	}
	when := oneOf(s.random, "before", "after", "both")
	if when != "after" {
		refill()
	}
	w.setLink(linkUp)
	s.start()
	time.Sleep(10 * time.Second) // the reader reconnects
	if when != "before" {
		refill()
	}
	w.setHeld(false)
	time.Sleep(10 * time.Second)
	w.repairWorkers()
}

func (w *world) saveState() earlierState {
	w.note("save the state")
	state := earlierState{messages: len(w.messages), firstID: w.firstID}
	if consumer := w.durable(); consumer != nil {
		if current := w.current(); 0 < consumer.FinishedTo() && int(consumer.FinishedTo()) <= len(current) {
			state.ackedTo = current[consumer.FinishedTo()-1].id + 1
		}
	}
	if w.isRestored() {
		state.archive = w.backUp("S")
		return state
	}
	time.Sleep(time.Second) // the broker writes the acks
	state.dir = w.t.TempDir()
	testenv.Must(w.t, os.CopyFS(state.dir, os.DirFS(w.path.dir)))
	return state
}

func (w *world) backUp(stream string) (archive []byte) {
	sub := connectReplay(w.t, w.path.url, subscriber.Config{Dial: w.path.network.DialContext})
	defer sub.Close()
	return w.path.backUp(w.t, sub, stream)
}

func (w *world) losePower(earlier earlierState) {
	w.path.pub.Close()
	w.path.stop()
	w.path.startBroker(w.t, broker.Config{}, earlier.dir)
}

// recordSetbackLocked records a setback for the rules.
func (w *world) recordSetbackLocked(earlier earlierState, undoesMessages bool) {
	w.wentBackAt = min(w.wentBackAt, w.now())
	w.keptAcks = append(w.keptAcks, keptAcks{w.now(), earlier.ackedTo})
	if w.run != nil {
		w.run.isCalm = false
		w.run.setbacks = append(w.run.setbacks, setbackOfRun{w.now(), undoesMessages && w.run.lastID() >= earlier.messages})
	}
}

// lastHandledSeq returns the highest sequence of the present stream that the last reading has handled.
func (w *world) lastHandledSeq() (seq int) {
	w.locked(func() {
		for _, m := range w.current() {
			if w.readings[len(w.readings)-1].hasHandled(m) {
				seq = m.seq
			}
		}
	})
	return seq
}

func (w *world) goBack(earlier earlierState, consumer fate) {
	before := w.durable()
	position := w.lastHandledSeq()
	w.note("%s; the consumer %s", w.setback, consumer)
	w.locked(func() {
		w.recordSetbackLocked(earlier, true)
		for _, m := range w.messages[earlier.messages:] {
			m.isUndone = true
			m.removedAt = min(m.removedAt, w.now())
		}
	})
	if w.isRestored() {
		w.path.restore(w.t, "S", earlier.archive)
	} else {
		w.losePower(earlier)
	}
	for _, m := range w.current() { // the model has no messages that return
		if m.removedAt <= w.now() {
			w.request("STREAM.MSG.DELETE.S", fmt.Appendf(nil, `{"seq":%d,"no_erase":true}`, m.seq))
		}
	}
	if consumer != goesBack {
		w.request("CONSUMER.DELETE.S.d", nil)
	}
	if consumer == isAhead && before != nil {
		// nats-server stores the position of the last delivery, without the other subjects after it.
		position = max(min(position, int(before.FinishedTo())), int(before.Config.StartSeq)-1)
		w.putConsumerAt(before, position)
	}
	time.Sleep(stepTime)
}

func (w *world) putConsumerAt(consumer *jsapi.Consumer, position int) {
	config := consumer.Config
	config.DeliverPolicy, config.StartSeq, config.StartTime = jsapi.DeliverAll, 0, nil
	w.path.api(w.t, "CONSUMER.CREATE.S.d", jsapi.Create{Stream: "S", Config: config})
	w.path.api(w.t, "CONSUMER.RESET.S.d", map[string]int{"seq": position + 1})
	if w.run == nil { // only the server has the position
		w.hiddenTo = max(w.hiddenTo, position)
	}
}

// request makes an API request that may fail.
func (w *world) request(to string, body []byte) []byte {
	return testenv.MustGet[*publisher.Msg](w.t)(w.path.pub.Request(w.t.Context(), jsapi.Prefix+to, body)).Data
}

// durable returns the consumer, or nil.
func (w *world) durable() *jsapi.Consumer {
	var consumer jsapi.Consumer
	testenv.Must(w.t, json.Unmarshal(w.request("CONSUMER.INFO.S.d", nil), &consumer))
	if consumer.Name == "" {
		return nil
	}
	return &consumer
}

// repairWorkers follows the advice of a worker that has reported a lost consumer, or one that is ahead.
// The new consumer must then run each job that the stream has.
func (w *world) repairWorkers() {
	var needsRepair bool
	w.locked(func() { needsRepair = w.run != nil && w.run.needsRepair })
	if !needsRepair {
		return
	}
	w.end(byClose)
	w.request("CONSUMER.DELETE.S.d", nil)
	w.locked(func() {
		for _, m := range w.messages {
			m.isHidden = false
		}
	})
	w.hiddenTo = 0
	w.start(fromBeginning)
}

// setbackOfRun is a setback that a run has lived through.
type setbackOfRun struct {
	at            time.Duration
	hadUndoneSome bool // it had handled a message that the stream has lost
}

// checkSetbacks applies rule 3 to the first report after the stream has lost a handled message.
func (r *reading) checkSetbacks() []string {
	for _, run := range r.runs {
		for _, s := range run.setbacks {
			i := slices.IndexFunc(run.reports, func(e report) bool { return e.at > s.at })
			if s.hadUndoneSome && i >= 0 && run.reports[i].NoneMissed {
				return []string{fmt.Sprintf("rule 3: NoneMissed at %v, after the stream has lost its end", run.reports[i].at)}
			}
		}
	}
	return nil
}

// keptAcks is a setback after which the consumer still had the acks of the messages before an ID.
type keptAcks struct {
	at time.Duration
	to int
}

// checkRepeats applies rule 7.
func (r *reading) checkRepeats() []string {
	var needless []*message
	isHandled := make(map[int]bool)
	for _, run := range r.runs {
		for _, h := range run.handled {
			hadAck := slices.ContainsFunc(r.world.keptAcks, func(k keptAcks) bool { return r.startedAt <= k.at && k.at <= h.at && h.id < k.to })
			if isHandled[h.id] && hadAck {
				needless = append(needless, r.world.messages[h.id])
			}
			isHandled[h.id] = true
		}
	}
	return violation("rule 7: %v came again, although the setback has kept their acks", needless)
}
