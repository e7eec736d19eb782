package tasks

import (
	"math"
	"strings"
	"testing"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/output"
)

// rig has a scheduler, and logs the work of its tasks and timers.
type rig struct {
	*Scheduler
	log []string
}

func newRig() *rig {
	return &rig{Scheduler: NewScheduler(&clock.Clock{Now: 1000}, new(store.Meter), new(output.Buffer), func(name string) bool { return name == "S" })}
}

// task returns a task that needs some whole steps.
func (r *rig) task(name string, steps int) Task {
	return Task{Step: func() bool {
		r.meter.Add(store.Millisecond)
		r.log = append(r.log, name)
		steps--
		return steps == 0
	}}
}

// settle runs rounds until no timer is due.
func (r *rig) settle() {
	for r.Next() <= r.clock.Now+1 {
		r.clock.Now++
		r.RunTimers()
	}
}

func (r *rig) expect(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(r.log, " "); got != want {
		t.Errorf("the order is %q, want %q", got, want)
	}
}

// An operation waits for all tasks of the previous one, and a timer waits like input. Another queue does not wait.
func TestOperationsKeepTheirOrder(t *testing.T) {
	r := newRig()
	q := r.QueueOf("S")
	q.Claim()
	q.Begin()
	q.Then(r.task("long", 3))
	q.Then(r.task("added", 1))
	q.End()
	q.Submit(r.task("next", 1))
	r.Add(&Timer{At: r.clock.Now, Owner: "S", Run: func() int64 {
		r.log = append(r.log, "timer")
		return math.MaxInt64
	}})
	r.QueueOf("other").Submit(r.task("other", 1))
	r.settle()
	r.expect(t, "long other long long added next timer")
	if !r.HasQueue("S") || r.HasQueue("other") || r.HasLongWork() {
		t.Error("want no work, and only the queue that has a stream")
	}
}

func TestTimersRunByTime(t *testing.T) {
	r, timers := newRig(), make(map[string]*Timer)
	for i, name := range []string{"late", "removed", "middle", "early"} {
		timers[name] = &Timer{At: int64(900 - i), Run: func() int64 {
			r.log = append(r.log, name)
			return math.MaxInt64
		}}
		r.Add(timers[name])
	}
	r.Remove(timers["removed"])
	r.SetBy(timers["early"], 1000) // it is due earlier, so it keeps its place
	r.settle()
	r.expect(t, "early middle late")
}

// testStream has the records of its tasks.
type testStream struct {
	err     *api.Error
	records int
}

func (s *testStream) Gone() *api.Error    { return s.err }
func (s *testStream) RemoveRecord(string) { s.records-- }

func (s *testStream) SaveRecord(*Record) string {
	s.records++
	return "record"
}

// A record is stored from the addition of its task until the last step. If the stream is gone first, the task fails, and
// the record stays for the next start.
func TestRecords(t *testing.T) {
	for _, gone := range []*api.Error{nil, api.ErrUnavailable} {
		r, s := newRig(), new(testStream)
		var failure *api.Error
		long := r.task("long", 2)
		long.Stream, long.Record, long.Fail = s, &Record{Kind: KindSweep}, func(err *api.Error) { failure = err }
		r.QueueOf("S").Submit(long)
		if s.records != 1 {
			t.Errorf("%d records after the first step, want 1", s.records)
		}
		s.err = gone
		r.settle()
		if isKept := s.records > 0; failure != gone || isKept != (gone != nil) {
			t.Errorf("with the error %v: the task has got %v, and %d records are left", gone, failure, s.records)
		}
	}
}
