package publisher

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"vigil/internal/jsapi"
)

// world is a simple model of a broker, with subscribers and a stream. The stream stores messages, and loses
// some of them when the broker fails.
type world struct {
	rng      *rand.Rand
	now      time.Time
	heard    map[string][]uint64 // by subject, what its subscriber got
	listens  map[string]bool     // who is there
	stored   []uint64
	ids      map[uint64]bool // that the stream has
	isStream func(subject string) bool
	down     bool     // the stream stores nothing and says nothing
	late     []uint64 // messages whose acks are on their way

	taken, finished int64 // by the connection: the last number, and the last that is finished
}

// deliver simulates what happens to a message in the broker. The answer arrives at once, late, or not at all.
func (w *world) deliver(t *msgTracker, s *trackedMsg) {
	w.taken++
	s.sendNumber = w.taken
	switch {
	case w.isStream(s.subject):
		if w.down {
			return
		}
		if !w.ids[s.number] {
			w.ids[s.number] = true
			w.stored = append(w.stored, s.number)
		}
		switch w.rng.IntN(10) {
		case 0: // the answer is lost
		case 1, 2:
			w.late = append(w.late, s.number)
		default:
			w.ack(t, s.number)
		}
	case w.listens[s.subject]:
		w.heard[s.subject] = append(w.heard[s.subject], s.number)
	default:
		t.noResponders(s.number, w.now)
	}
}

func (w *world) ack(t *msgTracker, number uint64) {
	for _, id := range t.streamAnswered(number, &jsapi.Stored{Stream: "S", Seq: 1}, w.now) {
		t.streams.setListed(id, []string{"stored.*"})
	}
}

// Subscribers come and go at any time. In the end each message was received, by subscribers in order
// and once, and the tracker is empty.
func TestTrackerResendsUntilReceived(t *testing.T) {
	for seed := range uint64(60) {
		w := &world{rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1000, 0), heard: make(map[string][]uint64),
			listens: make(map[string]bool), ids: make(map[uint64]bool), isStream: func(s string) bool { return s[:3] == "sto" }}
		r := trackerWithoutAPI(true)
		sent := make(map[string][]uint64)
		results := 0
		step := func() {
			w.now = w.now.Add(time.Duration(w.rng.IntN(100)) * time.Millisecond)
			for _, id := range r.expire(w.now) {
				r.streams.setListed(id, []string{"stored.*"})
			}
			if len(w.late) > 0 && w.rng.IntN(20) == 0 {
				w.ack(&r, w.late[0])
				w.late = w.late[1:]
			}
			for _, s := range r.takeRetries(w.now, w.finished) {
				if s.sendNumber > w.finished {
					t.Fatalf("seed %d: %d is sent again, and the connection still has it", seed, s.number)
				}
				w.deliver(&r, s)
			}
			if round, ok := r.startBarrier(w.finished); ok && w.rng.IntN(4) > 0 { // else the connection is lost
				w.finished = w.taken
				r.barrierDone(round, w.now)
			}
			r.takeLost(w.finished)
			for _, group := range r.takeDelayed() {
				if group[0].err == nil {
					t.Fatalf("seed %d: %d is reported without a reason", seed, group[0].number)
				}
			}
		}
		all := 0
		publish := func(to string) {
			all++
			s := &trackedMsg{subject: to, done: func(err error) {
				if results++; err != nil {
					t.Errorf("seed %d: %v", seed, err)
				}
			}}
			now := r.add(s)
			sent[to] = append(sent[to], s.number)
			if now {
				w.deliver(&r, s)
			}
		}
		publish("stored.0") // that a stream answers is known from its first answer on
		for !slices.Contains(w.stored, 1) || !r.streams.holds("stored.0") {
			publish("stored.0")
		}
		for range 200 {
			switch to := strconv.Itoa(w.rng.IntN(3)); w.rng.IntN(8) {
			case 0:
				w.listens["plain."+to] = !w.listens["plain."+to]
			case 1:
				w.down = !w.down
			case 2, 3:
				step()
			case 4, 5:
				publish("stored." + to)
			default:
				publish("plain." + to)
			}
		}
		w.down = false
		w.listens = map[string]bool{"plain.0": true, "plain.1": true, "plain.2": true}
		for range 1000 {
			step()
		}
		if !r.isIdle() || r.bytes != 0 || len(r.failed) > 0 || results != all {
			t.Fatalf("seed %d: %d of %d were received, %d bytes are left", seed, results, all, r.bytes)
		}
		for to, numbers := range sent {
			if w.isStream(to) {
				for _, n := range numbers {
					if !w.ids[n] {
						t.Fatalf("seed %d: %d was not stored", seed, n)
					}
				}
			} else if !slices.Equal(w.heard[to], numbers) {
				t.Fatalf("seed %d: %s got %v, want %v", seed, to, w.heard[to], numbers)
			}
		}
	}
}

// Without Confirmed, lost messages are reported once and in order, and so are those that a stream refuses.
func TestLostMessagesAreReported(t *testing.T) {
	now := time.Unix(1000, 0)
	r := trackerWithoutAPI(false)
	var results []error
	for n, subj := range []string{"orders", "orders", "orders", "stored"} {
		r.add(&trackedMsg{subject: subj, sendNumber: int64(n + 1), done: func(err error) { results = append(results, err) }})
	}
	full := &jsapi.Error{Code: 503, ErrCode: 10077, Description: "maximum messages exceeded"}
	r.streamAnswered(4, &jsapi.Stored{Stream: "S", Error: full}, now)
	r.noResponders(2, now)
	r.noResponders(1, now)
	r.noResponders(1, now)
	round, _ := r.startBarrier(0)
	r.barrierDone(round, now)
	if want := []error{full, ErrNoReceiver, ErrNoReceiver, nil}; !slices.EqualFunc(results, want, errors.Is) {
		t.Errorf("results %v, want %v", results, want)
	}
	lost, kept := r.takeLost(2), r.takeDelayed()
	if len(lost) != 2 || lost[0].number != 1 || lost[1].number != 2 || len(kept) > 0 {
		t.Errorf("reported %v and %v, want the first two, which are confirmed", lost, kept)
	}
	if lost := r.takeLost(4); len(lost) != 1 || lost[0].number != 4 {
		t.Errorf("reported %v, want the last", lost)
	}
	if lost := r.takeLost(4); len(lost) > 0 || r.bytes != 0 {
		t.Errorf("reported %d again, %d bytes are left", len(lost), r.bytes)
	}
}

// If a "no responders" arrives before the PONG, the tracker requests a PING, and sends the message again only after its
// PONG. At the end the message is counted once: by the connection, or by the tracker.
func TestTrackerCountsMessagesOfTheConnection(t *testing.T) {
	for _, repeats := range []bool{false, true} {
		now := time.Unix(1000, 0)
		r := trackerWithoutAPI(repeats)
		r.add(&trackedMsg{subject: "orders", sendNumber: 1, done: func(error) {}})
		r.noResponders(1, now)
		if _, ok := r.startBarrier(0); !ok {
			t.Errorf("repeats %t: no PING is requested", repeats)
		}
		if _, ok := r.startBarrier(1); ok {
			t.Errorf("repeats %t: another PING is requested", repeats)
		}
		if n := r.countLeft(0).Messages; n != 0 {
			t.Errorf("repeats %t: %d are left that the connection counts", repeats, n)
		}
		if n := r.countLeft(1).Messages; n != 1 {
			t.Errorf("repeats %t: %d are left, want 1", repeats, n)
		}
		if now = now.Add(time.Hour); len(r.takeRetries(now, 0)) > 0 {
			t.Error("sent again, though the connection may do that")
		}
		if repeats && len(r.takeRetries(now, 1)) != 1 {
			t.Error("not sent again")
		}
	}
}

// If a message is published while the client closes, two goroutines may report its end. The caller gets one result.
func TestTrackerReportsEachResultOnce(t *testing.T) {
	r := trackerWithoutAPI(true)
	var results []error
	s := &trackedMsg{subject: "orders", done: func(err error) { results = append(results, err) }}
	r.add(s)
	r.failAll(ErrClosed)
	r.markReceived(s)
	if len(results) != 1 || !errors.Is(results[0], ErrClosed) {
		t.Errorf("told %v, want the end alone", results)
	}
}

// If a message was received while it is sent again, it counts as received, whatever the result of the second attempt
// is.
func TestReceivedIsNotFailed(t *testing.T) {
	r := trackerWithoutAPI(true)
	told := 0
	s := &trackedMsg{subject: "orders", sendNumber: 1, done: func(error) { told++ }}
	r.add(s)
	r.markReceived(s)
	r.markFailed(s, errNoStreamAnswer, time.Now())
	if n := r.countLeft(1).Messages; n != 0 {
		t.Errorf("%d messages are left", n)
	}
	if r.failAll(errNoStreamAnswer); told != 1 {
		t.Errorf("told %d times", told)
	}
}

// If a stream has stored a message, the tracker knows that it holds the subject, even if the stream's other subjects
// are not known. The next message then counts as received when the stream has acknowledged it, not when the broker has
// confirmed it.
func TestStreamIsKnownByItsAnswer(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	publish := func(taken int64) (received *bool) {
		received = new(bool)
		r.add(&trackedMsg{subject: "orders", sendNumber: taken, done: func(err error) { *received = err == nil }})
		return received
	}
	first := publish(1)
	if ask := r.streamAnswered(1, &jsapi.Stored{Stream: "S", Seq: 1}, now); len(ask) != 1 || !*first {
		t.Fatalf("stored: %v, and a request to stream %q", *first, ask)
	}
	second := publish(2)
	round, _ := r.startBarrier(1)
	r.barrierDone(round, now)
	if *second {
		t.Error("the second message counts as received, and the stream has not stored it")
	}
	r.expire(now.Add(streamTimeout))
	if again := r.takeRetries(now.Add(2*streamTimeout), 2); len(again) != 1 {
		t.Errorf("%d messages are sent again, want the second", len(again))
	}
}

// Events have a minimum distance, so the first retry can come before the report.
func TestMessageIsReportedDuringItsRetry(t *testing.T) {
	now, r := time.Unix(1000, 0), trackerWithoutAPI(true)
	m := &trackedMsg{subject: "orders", sendNumber: 1}
	r.add(m)
	r.noResponders(m.number, now)
	r.takeRetries(now.Add(minRetryWait), m.sendNumber)
	groups := r.takeDelayed()
	if len(groups) != 1 || !slices.Equal(groups[0], []*trackedMsg{m}) {
		t.Errorf("reported %v, want the message", groups)
	}
}

// trackerWithoutAPI returns a tracker that learns streams only from their answers.
func trackerWithoutAPI(resends bool) msgTracker {
	t := newMsgTracker(resends, new(knownStreams))
	t.asked.hasNoAPI = true
	return t
}
