package health

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"vigil/connection"
)

// The HELP line is the only explanation of a metric.
func TestEachMetricHasHelp(t *testing.T) {
	text := string(metrics(nil))
	for line := range strings.Lines(text) {
		name, found := strings.CutPrefix(line, "# TYPE ")
		name, _, _ = strings.Cut(name, " ")
		if found && !regexp.MustCompile(`(?m)^# HELP `+name+` \S`).MatchString(text) {
			t.Errorf("%s has no HELP line", name)
		}
	}
}

// Clients with the same name get different labels, and special characters are escaped.
func TestLabels(t *testing.T) {
	var reports []connection.Report
	for _, name := range []string{"", "", "a", "a 2", "a", "x\n\"\\\xff"} {
		reports = append(reports, connection.Report{Client: "subscriber", Name: name})
	}
	want := []string{`""`, `"2"`, `"a"`, `"a 2"`, `"a 3"`, `"x\n\"\\` + "�" + `"`}
	for _, name := range want {
		if series := `vigil_client_connected{client="subscriber",name=` + name + "} "; !strings.Contains(string(metrics(reports)), series) {
			t.Errorf("no series %s", series)
		}
	}
	seen := make(map[string]bool)
	for line := range strings.Lines(string(metrics(reports))) {
		series, _, _ := strings.Cut(line, "} ")
		if seen[series] {
			t.Errorf("twice: %s", line)
		}
		seen[series] = true
	}
}

// Only subscribers have the gauge for a failed replay.
func TestReplayFailedGauge(t *testing.T) {
	text := string(metrics([]connection.Report{
		{Client: "subscriber", Name: "failed", ReplayErr: errors.New("stream not found")},
		{Client: "subscriber", Name: "reads"},
		{Client: "publisher"},
	}))
	const want = `# TYPE vigil_client_replay_failed gauge
vigil_client_replay_failed{client="subscriber",name="failed"} 1
vigil_client_replay_failed{client="subscriber",name="reads"} 0
#`
	if !strings.Contains(text, want) {
		t.Errorf("want %s in:\n%s", want, text)
	}
}
