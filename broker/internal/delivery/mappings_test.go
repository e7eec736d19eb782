package delivery

import (
	"strings"
	"testing"

	"vigil/internal/testenv"
)

func TestSubjectMappings(t *testing.T) {
	type mapping struct {
		subject string
		to      []Share
	}
	var mappings Mappings
	for _, m := range []mapping{
		{"orders.>", []Share{{"all.>", 100}}},
		{"orders.*", []Share{{"never", 100}}}, // the first one matches, too
		{"orders.new", []Share{{"new", 100}}},
		{"half", []Share{{"other", 50}}},
		{"lossy", []Share{{"lossy", 50}}},
	} {
		testenv.Must(t, mappings.Add(m.subject, m.to))
	}
	for published, want := range map[string]string{
		"orders.new": "new", "orders.old": "all.old", "orders": "orders", "half": "half other", "lossy": " lossy",
	} {
		got := make(map[string]bool)
		var buf []byte
		for range 200 {
			mapped, _ := mappings.apply(&buf, []byte(published))
			got[string(mapped)] = true
		}
		for s := range strings.SplitSeq(want, " ") {
			if !got[s] || len(got) != 1+strings.Count(want, " ") {
				t.Errorf("%s becomes %v, want %q", published, got, want)
			}
		}
	}
	for _, c := range []struct {
		m    mapping
		want string
	}{
		{mapping{"a", []Share{{"b", 60}, {"c", 50}}}, "at most 100 percent"},
		{mapping{"a", []Share{{"b", -1}}}, "at most 100 percent"},
		{mapping{"a", []Share{{"$1", 100}}}, "wildcards"},
		{mapping{"a b", nil}, "space"},
	} {
		if err := mappings.Add(c.m.subject, c.m.to); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %s", c.m, err, c.want)
		}
	}
}
