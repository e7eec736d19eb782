package subscriber_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// This file has the faults in which the stream is shorter for a while, and then has the same messages again.

// restoreSlowly shows the reader what nats-server 2.15 shows during a restore: a stream that grows by old messages, and
// consumers that answer no request for messages. The broker itself shows a stream only after its restore.
func (s *schedule) restoreSlowly(earlier earlierState, consumer fate) {
	w := s.w
	w.path.divertsPulls.Store(true)
	w.showOnly(0)
	w.goBack(earlier, consumer)
	w.setLink(linkUp)
	// A restore that stays without growth for 2 s counts as complete, unless it has the consumer.
	steps, pause := min(len(w.kept("")), 6), oneOf(s.random, 300*time.Millisecond, 1500*time.Millisecond)
	for step := range steps {
		w.note("the restore has %d of %d parts", step, steps)
		w.showOnly(step * len(w.kept("")) / steps)
		time.Sleep(pause)
	}
	w.note("the restore has ended")
	w.path.route.setRewrite(nil)
	w.path.divertsPulls.Store(false)
}

// showOnly makes each state of the stream end after this number of its messages.
func (w *world) showOnly(count int) {
	w.path.route.setRewrite(func(answer []byte) []byte {
		if !bytes.Contains(answer, []byte("stream_info_response")) {
			return answer
		}
		var stream jsapi.Stream
		var fields map[string]json.RawMessage
		testenv.Must(w.t, json.Unmarshal(answer, &stream))
		testenv.Must(w.t, json.Unmarshal(answer, &fields))
		var kept []*message
		w.locked(func() { kept = w.kept("") })
		state := stream.State
		switch {
		case state.Messages == 0 || count >= len(kept):
			return answer
		case count == 0:
			state = jsapi.StreamState{FirstSeq: state.FirstSeq, LastSeq: state.FirstSeq - 1}
		default:
			last := kept[count-1]
			state.Messages, state.LastSeq, state.LastTime = uint64(count), uint64(last.seq), w.began.Add(last.storedAt)
			state.Deleted, state.Subjects = nil, nil
		}
		fields["state"] = testenv.MustGet[[]byte](w.t)(json.Marshal(state))
		return testenv.MustGet[[]byte](w.t)(json.Marshal(fields))
	})
}

// loseMirrorEnd is a step in which the mirror S loses its last messages. Its origin O is away for a while, and has all of them.
func (s *schedule) loseMirrorEnd() {
	w := s.w
	earlier := w.saveState()
	if s.random.IntN(2) == 0 { // the reader stops in the middle of the new messages
		w.setHeld(true)
	}
	s.publish()
	s.pause()
	origin := w.backUp("O")
	config := w.path.api(w.t, "STREAM.INFO.O", nil)["config"]
	w.setLink(linkCut)
	w.note("%s", w.setback)
	w.locked(func() {
		w.recordSetbackLocked(earlier, false)
		w.isMirrorShort = true
	})
	w.losePower(earlier)
	w.path.api(w.t, "STREAM.DELETE.O", nil)
	w.setLink(linkUp)
	time.Sleep(oneOf(s.random, stepTime, 5*time.Second))
	w.note("the origin is back")
	w.path.restoreWith(w.t, "O", config, origin)
	w.awaitMirror()
	time.Sleep(stepTime)
	w.locked(func() { w.isMirrorShort = false })
	s.publish()
	w.setHeld(false)
	time.Sleep(10 * time.Second)
	w.repairWorkers()
}

func (w *world) awaitMirror() {
	for range 100 {
		var mirror jsapi.Stream
		testenv.Must(w.t, json.Unmarshal(w.request("STREAM.INFO.S", nil), &mirror))
		if int(mirror.State.LastSeq) == len(w.current()) {
			return
		}
		time.Sleep(time.Second)
	}
	w.t.Fatal("the mirror does not copy")
}

// payload returns the data of a message: its ID, and spaces if it is a large one.
func (w *world) payload(m *message) []byte {
	if w.hasLarge && m.id%16 == 3 {
		return fmt.Appendf(nil, "%-*d", largeSize, m.id)
	}
	return fmt.Append(nil, m.id)
}

// largeSize is above the size that a check may download.
const largeSize = 70_000

// checkDownloads applies rule 8.
func (w *world) checkDownloads() []string {
	if n := w.path.route.largeAnswers(); n > len(w.keptAcks) {
		return []string{fmt.Sprintf("rule 8: the checks have downloaded %d large messages", n)}
	}
	return nil
}

// The messages of another origin are old, and have sequences that the reader has passed. But it has never had them.
func TestMirrorOfAnotherOriginIsReadWhole(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.add(t, "OTHER", nil, "other")
		p.fill(t, "other", 3, 1)
		time.Sleep(time.Second)
		p.fill(t, "a", 5, 1)
		p.add(t, "M", map[string]any{"mirror": jsapi.Source{Name: "S"}})
		reader := newCutReader(t, p.url, p.dial)
		s := mustSubscribe(t, reader.Subscriber, ">", subscriber.Replay(subscriber.FromStream("M"), subscriber.FromBeginning()))
		take(t, s, 5)
		time.Sleep(time.Second) // the next mirror needs another creation time
		p.api(t, "STREAM.DELETE.M", nil)
		p.add(t, "M", map[string]any{"mirror": jsapi.Source{Name: "OTHER"}})
		if got := sequencesOf(take(t, s, 3)); !slices.Equal(got, []uint64{1, 2, 3}) {
			t.Errorf("got %v", got)
		}
	})
}
