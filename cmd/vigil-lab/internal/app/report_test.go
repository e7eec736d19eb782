//go:build slow

package app

import (
	"strings"
	"testing"
)

// resultsWith returns results in which only this activity of this contender has counts.
func resultsWith(activity, contender string, counts Counts) (results []Result) {
	for _, act := range activities {
		for _, c := range contenders {
			r := Result{Activity: act.name, Contender: c.name}
			if c.guarded {
				r.Guard = &GuardCounts{Repeats: 7, Saved: 8, TakenBack: 9}
			}
			if act.name == activity && c.name == contender {
				r.Counts = counts
			}
			results = append(results, r)
		}
	}
	return results
}

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		activity, contender string
		counts              Counts
		kept                bool
	}{
		{"subscribe", "nats.go", Counts{Lost: 1}, true},
		{"subscribe", "nats.go-guarded", Counts{Lost: 1}, false},
		{"publish", "nats.go-guarded", Counts{Lost: 1}, true},
		{"publish", "nats.go-guarded", Counts{Duplicated: 1}, false},
		{"request", "nats.go-guarded", Counts{Duplicated: 1}, true},
		{"request", "nats.go-guarded", Counts{Failed: 1}, false},
	} {
		if err := Verdict(resultsWith(c.activity, c.contender, c.counts)); (err == nil) != c.kept {
			t.Errorf("%+v: error %v", c, err)
		}
	}
	if Verdict(nil) == nil {
		t.Error("no error without results")
	}
}

func TestWriteResults(t *testing.T) {
	var b strings.Builder
	WriteResults(&b, resultsWith("watch", "nats.go-tuned", Counts{Sent: 50, Lost: 1, Failed: 2, Duplicated: 4, StallMS: 6200, StillStalled: true}))
	text := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"watch │ 0 0 0 0.0 s │ 50 3 4 >6.2 s │ 0 0 0 0.0 s", "calls: 7", "server: 8", "back: 9"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, &b)
		}
	}
}
