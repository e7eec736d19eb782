package health

import (
	"os"
	"strings"
	"testing"

	"vigil/connection"
)

// The manual names every metric.
func TestManual(t *testing.T) {
	page, err := os.ReadFile("../docs/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(metrics(nil))) {
		name, found := strings.CutPrefix(line, "# TYPE vigil_client_")
		if name, _, _ = strings.Cut(name, " "); found && !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/monitoring.md does not name %s", name)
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
