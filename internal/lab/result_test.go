//go:build slow

package lab

import (
	"strings"
	"testing"
	"time"
)

// The exit status depends on the promises. A late detection breaks one, even if the machine paused.
func TestBroken(t *testing.T) {
	kept := func(change func(*Result)) Result {
		r := Result{DetectedMS: new(int64(1803)), SilenceMS: new(int64(1801)), Resumed: true, Missed: 5, Uncovered: new(0)}
		change(&r)
		return r
	}
	for _, tt := range []struct {
		name   string
		change func(*Result)
		want   string // "" if it is kept
	}{
		{"kept", func(*Result) {}, ""},
		{"just in time", func(r *Result) { *r.SilenceMS = 2000 }, ""},
		{"late", func(r *Result) { *r.SilenceMS = 2001 }, "2001 ms"},
		{"late by the lab's clock", func(r *Result) { *r.DetectedMS = 5000 }, "detected 5s after"},
		{"event recorded a little late", func(r *Result) { *r.DetectedMS = 2500 }, ""},
		{"event recorded too late", func(r *Result) { *r.DetectedMS = 2501 }, "detected 2.501s after"},
		{"paused, but in time", func(r *Result) { r.PausedMS = 160 }, ""},
		{"paused and late", func(r *Result) { *r.SilenceMS, r.PausedMS = 2001, 160 },
			"detected after 2001 ms without data, later than the promised 2s (the machine paused the client for 160 ms)"},
		{"paused and late by the lab's clock", func(r *Result) { *r.DetectedMS, r.PausedMS = 9300, 8000 },
			"detected 9.3s after the fault and the last message (the machine paused the client for 8000 ms)"},
		{"not noticed", func(r *Result) { r.DetectedMS = nil }, "did not detect the fault"},
		{"not resumed", func(r *Result) { r.Resumed = false }, "did not receive again"},
		{"no deaf window", func(r *Result) { r.Uncovered = nil }, "no deaf window"},
		{"missed outside the window", func(r *Result) { *r.Uncovered = 3 }, "3 missed"},
	} {
		if got := Broken(true, kept(tt.change), Conduct{}, Exceptions{}); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

// A number that a stream does not acknowledge in time is published again, and a confirmed one is not.
func TestFeedRepeats(t *testing.T) {
	f := &Feed{Stored: true}
	long := time.Now().Add(-2 * ackTimeout)
	f.published = []publication{{sent: long, confirmed: true}, {sent: long}, {sent: time.Now()}}
	if msgs := string(f.takeUnacked(time.Now())); strings.Count(msgs, "PUB") != 1 || !strings.Contains(msgs, ackPrefix+"1 ") {
		t.Errorf("published again: %q", msgs)
	}
	if msgs := f.takeUnacked(time.Now()); len(msgs) > 0 {
		t.Errorf("published a third time at once: %q", msgs)
	}
}

// A client has not stopped receiving if its last messages are only late.
func TestLateAtTheEnd(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(1_000_000 + ms) }
	trace := Trace{Began: at(0), Ended: at(100), End: at(900), Taken: []Number{{0, at(100)}, {1, at(800)}}}
	trace.Events = []Event{{At: at(100).UnixNano(), Kind: EventReceived, N: 0}}
	if r, _ := trace.Measure(); r.Resumed {
		t.Errorf("without the last message: %+v", r)
	}
	trace.Events = append(trace.Events, Event{At: at(1000).UnixNano(), Kind: EventReceived, N: 1})
	if r, _ := trace.Measure(); !r.Resumed {
		t.Errorf("with the last message: %+v", r)
	}
}

// A reader has not missed the messages that the stream stored before its start, even if a lower number arrives later.
func TestMissedByStreamReader(t *testing.T) {
	for _, c := range []struct {
		received []int // the first of them arrives between the publication of 3 and 4
		missed   int
	}{
		{[]int{3, 0, 4, 5, 6}, 0},
		{[]int{0, 4, 5, 6}, 0},
		{[]int{3, 0, 5, 6}, 1},
		{[]int{3}, 3},
	} {
		trace := Trace{Began: time.Unix(45, 0), Ended: time.Unix(100, 0), End: time.Unix(200, 0)}
		for n := range 7 {
			trace.Taken = append(trace.Taken, Number{N: n, At: time.Unix(int64(10*n), 0)})
		}
		for k, n := range c.received {
			trace.Events = append(trace.Events, Event{Kind: EventReceived, N: n, At: time.Unix(int64(35+10*k), 0).UnixNano()})
		}
		trace.Taken = takenWhileReading(trace)
		r, _ := trace.Measure()
		if r.Missed != c.missed {
			t.Errorf("received %v: %d missed, want %d", c.received, r.Missed, c.missed)
		}
	}
}
