package doctor

import (
	"fmt"
	"strings"
	"testing"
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
