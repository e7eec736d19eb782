package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestReaderAheadOfItsStream(t *testing.T) {
	// inStream has more keys of the stream.
	snapshot := func(inStream string, last, position int) *Snapshot {
		s := withStreams(t, fmt.Sprintf(`[{"name":"S","config":{"subjects":["pos.>"]},"state":{"last_seq":%d}%s,"consumer_detail":[
			{"name":"c","ts":"2026-01-02T03:04:03Z","num_waiting":1,"delivered":{"stream_seq":%d}}]}]`, last, inStream, position))
		s.Servers[0].answeredJSZ = true
		return s
	}
	const follows = `,"cluster":{"leader":"n2"}`
	for name, tc := range map[string]struct {
		previous, current *Snapshot
		isAhead           bool
	}{
		"ahead":               {snapshot("", 3, 1496), snapshot("", 4, 1496), true},
		"of an empty stream":  {snapshot("", 0, 1), snapshot("", 0, 1), true},
		"with a new list":     {snapshot("", 3, 9), snapshot(`,"ts":"2026-01-02T03:04:04Z"`, 3, 9), true},
		"at the end":          {snapshot("", 3, 3), snapshot("", 3, 3), false},
		"busy stream":         {snapshot("", 3, 5), snapshot("", 7, 9), false},
		"end of a burst":      {snapshot("", 3, 5), snapshot("", 5, 5), false},
		"one snapshot":        {nil, snapshot("", 3, 5), false},
		"late replica":        {snapshot(follows, 3, 5), snapshot(follows, 3, 5), false},
		"old list of streams": {snapshot("", 3, 9), snapshot(`,"ts":"2026-01-02T03:04:00Z"`, 3, 9), false},
	} {
		const text = "consumer c of stream S is ahead of its stream"
		r, page := Diagnose("pos.v1", "", tc.current, tc.previous), NewSurvey(tc.current, tc.previous).Overview("", 1)
		isInReport := r.Status == Warning && strings.Contains(r.Summary, text)
		isOnPage := page.Status == Warning && strings.Contains(page.Findings[0].Text, text)
		if isInReport != tc.isAhead || isOnPage != tc.isAhead {
			t.Errorf("%s: the page has %q for:\n%s", name, page.Summary, r.Text())
		}
	}
}

// A consumer is only in a restore while each sign of one is there.
func TestConsumerAheadAfterARestore(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Server, *Stream)
		want   string
	}{
		"in a restore":   {func(*Server, *Stream) {}, "keep the consumer"},
		"unknown server": {func(_ *Server, s *Stream) { s.api = nil }, "keep the consumer"},
		"older server":   {func(_ *Server, s *Stream) { s.api.Level = 2 }, "consumer rm"},
		"mirror":         {func(_ *Server, s *Stream) { s.Config.Mirror = new(origin) }, "consumer rm"},
		"used consumer":  {func(_ *Server, s *Stream) { s.Consumers[0].Delivered.Active = s.Created }, "consumer rm"},
		"a day later":    {func(at *Server, _ *Stream) { at.Now = at.Now.Add(24 * time.Hour) }, "consumer rm"},
	} {
		snapshot := withStreams(t, `[{"name":"S","created":"2026-01-02T03:00:00Z","config":{"subjects":["pos.>"]},
			"state":{"messages":3,"last_seq":3,"first_ts":"2026-01-01T00:00:00Z"},"consumer_detail":[{"name":"c",
			"created":"2026-01-02T03:00:01Z","config":{"durable_name":"c"},"delivered":{"consumer_seq":9,"stream_seq":9}}]}]`)
		server := &snapshot.Servers[0]
		stream := &server.Streams[0]
		server.Now, stream.api = stream.Created.Add(time.Minute), &apiState{Level: 5}
		tc.change(server, stream)
		previous := *snapshot
		if r := Diagnose("pos.v1", "", snapshot, &previous); !strings.Contains(r.Text(), tc.want) {
			t.Errorf("%s: no %q in:\n%s", name, tc.want, r.Text())
		}
	}
}

// The reader has resumed at sequence 91, while the mirror was still copying older messages.
func TestReaderOfALateMirrorHasSkippedNothing(t *testing.T) {
	snapshot := func(last int) *Snapshot {
		return withStreams(t, fmt.Sprintf(`[{"name":"S","config":{"mirror":{"name":"FAR"}},"state":{"last_seq":%d},"consumer_detail":[
			{"name":"c","num_waiting":1,"config":{"ack_policy":"none","opt_start_seq":91},"delivered":{"stream_seq":90}}]}]`, last))
	}
	late := snapshot(20)
	NewSurvey(late, snapshot(10)).Overview("", 1)
	if o := NewSurvey(snapshot(90), late).Overview("", 1); o.Status > Note {
		t.Errorf("%v: %v", o.Status, o.Findings)
	}
}
