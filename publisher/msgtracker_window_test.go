package publisher

import (
	"errors"
	"testing"
	"time"

	"vigil/internal/jsapi"
)

// However a backlog has come about, it is sent in order, and never more than the window at once.
func TestBacklogKeepsTheWindow(t *testing.T) {
	const all = 3 * maxInFlight
	for _, tc := range []struct{ hasFailed, reconnects bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
		r.streams.setListed(streamID{name: "S"}, []string{"orders"})
		var inFlight []*trackedMsg
		for n := range all {
			m := &trackedMsg{subject: "orders", done: func(error) {}}
			mustSend := r.add(m)
			if mustSend {
				m.sendNumber = int64(n + 1)
				inFlight = append(inFlight, m)
			}
			if tc.hasFailed && n == 0 {
				r.noResponders(1, now)
				inFlight = nil
			}
		}
		if tc.reconnects {
			inFlight = r.takeUnanswered(all)
		}
		next := uint64(1)
		for range 10 {
			if len(inFlight) > maxInFlight {
				t.Fatalf("%+v: %d messages are in flight", tc, len(inFlight))
			}
			for _, m := range inFlight {
				if m.number != next {
					t.Fatalf("%+v: message %d is sent, want %d", tc, m.number, next)
				}
				r.streamAnswered(m.number, &jsapi.Stored{Stream: "S", Seq: next}, now)
				next++
			}
			now = now.Add(maxRetryWait)
			inFlight = r.takeRetries(now, 2*all)
		}
		if next != all+1 || !r.isIdle() {
			t.Errorf("%+v: %d messages are stored; idle: %v", tc, next-1, r.isIdle())
		}
	}
}

func TestPlainMessagesLeaveTheWindow(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	r.awaitsStreams = true
	r.streams.setListed(streamID{name: "S"}, []string{"orders"})
	for _, subject := range []string{"ticks", "orders"} {
		addConfirmed(&r, subject, maxInFlight, now)
		if isFull := r.isWindowFull("orders"); isFull != (subject == "orders") {
			t.Errorf("after the messages to %s, isWindowFull is %v", subject, isFull)
		}
		now = now.Add(streamTimeout)
		r.expire(now)
	}
}

// addConfirmed adds n messages to a subject, and the PONG after them.
func addConfirmed(r *msgTracker, subject string, n int, now time.Time) {
	for range n {
		r.add(&trackedMsg{subject: subject, sendNumber: 1, done: func(error) {}})
	}
	barrier, _ := r.startBarrier(1)
	r.barrierDone(barrier, now)
}

func TestFirstAckPutsEarlierMessagesIntoTheWindow(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	r.awaitsStreams = true
	addConfirmed(&r, "orders", maxInFlight+1, now)
	r.streamAnswered(1, &jsapi.Stored{Stream: "S", Seq: 1}, now)
	if !r.isWindowFull("orders") {
		t.Errorf("only %d messages are in the window", r.inFlight())
	}
}

func TestLateFinalRefusalIsReportedOnce(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	r.streams.setListed(streamID{name: "S"}, []string{"orders"})
	addConfirmed(&r, "orders", 1, now)
	addConfirmed(&r, "ticks", 1, now)
	now = now.Add(streamTimeout)
	r.expire(now)
	for range 2 { // for the message, and for a copy
		r.streamAnswered(1, &jsapi.Stored{Stream: "S", Error: &jsapi.Error{Code: 400, ErrCode: 10054}}, now)
	}
	r.takeRetries(now, 1)
	if left := r.countLeft(1); left.Messages != 1 || !r.isIdle() {
		t.Errorf("%v to report; idle: %v", left, r.isIdle())
	}
}

func TestOverdueMessageHidesNoOtherRefusal(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	r.streams.setListed(streamID{name: "S"}, []string{"orders"})
	addConfirmed(&r, "bills", 1, now)
	addConfirmed(&r, "orders", 1, now)
	now = now.Add(streamTimeout)
	r.expire(now)
	r.streamAnswered(1, &jsapi.Stored{Stream: "B", Error: &jsapi.Error{Code: 400, ErrCode: 10054}}, now)
	if refused := r.unchecked.refused; refused.count != 1 || refused.subject != "bills" {
		t.Errorf("%+v", refused)
	}
}

func TestAckWithoutASequenceKeepsTheRefusal(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	m := &trackedMsg{subject: "orders", sendNumber: 1}
	r.add(m)
	full := &jsapi.Error{Code: 503, ErrCode: 10077, Description: "maximum messages exceeded"}
	r.streamAnswered(1, &jsapi.Stored{Stream: "S", Error: full}, now)
	r.takeRetries(now.Add(minRetryWait), 1)
	ack, _ := jsapi.ParseStored([]byte(`{"stream":"S", "seq":0,"duplicate": true}`))
	r.streamAnswered(1, &ack, now)
	if r.isIdle() || m.err != full {
		t.Errorf("idle: %v; the reason is %v", r.isIdle(), m.err)
	}
}

func TestReasonFollowsTheStream(t *testing.T) {
	now, r, id := time.Unix(1000, 0), trackerWithoutAPI(true), streamID{name: "S"}
	r.streams.setListed(id, []string{"orders"})
	r.add(&trackedMsg{subject: "orders", sendNumber: 1})
	wantReason := func(want error) {
		t.Helper()
		groups := r.takeDelayed()
		if len(groups) != 1 || !errors.Is(groups[0][0].err, ErrNoReceiver) || groups[0][0].err.Error() != want.Error() {
			t.Fatalf("reported %v, want %v", groups, want)
		}
	}
	r.noResponders(1, now)
	wantReason(jsapi.ErrAway)
	r.streams.setListed(id, nil)
	r.markStreamsGone()
	wantReason(ErrNoStream)
}

func TestRefusalShowsTheStream(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	r.add(&trackedMsg{subject: "orders", sendNumber: 1, done: func(error) {}})
	r.streamAnswered(1, &jsapi.Stored{Stream: "S", Error: &jsapi.Error{Code: 429, ErrCode: 10167}}, now)
	r.takeRetries(now.Add(minRetryWait), 1)
	barrier, _ := r.startBarrier(1)
	r.barrierDone(barrier, now)
	if len(r.sent) == 0 {
		t.Fatal("a PONG has ended a message that the stream had refused")
	}
	r.streamAnswered(1, &jsapi.Stored{Stream: "S", Domain: "hub", Seq: 1}, now)
	if got := r.streams.holders("orders"); len(got) != 1 || got[0].domain != "hub" {
		t.Errorf("the subject is held by %v", got)
	}
}
