package messagecmd

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"vigil/cmd/vigil/internal/output"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// Each output format.
func TestPrinter(t *testing.T) {
	testenv.NeedPrograms(t, "tr")
	messages := []*subscriber.Msg{
		{Subject: "a.b", Reply: "r", Header: subscriber.Header{"B": {"2"}, "A": {"1", "x\x1b"}}, Data: []byte("one\x1b[2J\n")},
		{Subject: "a.c", Data: []byte("two\u009b")},
	}
	for _, tc := range []struct {
		why      string
		flags    subFlags
		terminal bool
		want     string
	}{
		{"a script's line is as ever", subFlags{}, false, "[a.b] one\x1b[2J\n\n[a.c] two\u009b\n"},
		{"headers, and nothing that commands a terminal", subFlags{headers: true}, true,
			"[a.b] one\\x1b[2J\n\n    reply to: r\n    A: 1\n    A: x\\x1b\n    B: 2\n[a.c] two\\u009b\n"},
		{"raw", subFlags{raw: true}, false, "one\x1b[2J\n\ntwo\u009b\n"},
		{"raw, on a terminal", subFlags{raw: true}, true, "one\\x1b[2J\n\ntwo\\u009b\n"},
		{"subjects", subFlags{subjectsOnly: true}, false, "a.b\na.c\n"},
		{"dumped", subFlags{dump: "-"}, false, `{"Subject":"a.b","Reply":"r","Header":{"A":["1","x\u001b"],"B":["2"]},"Data":"b25lG1sySgo="}` + "\x00" +
			`{"Subject":"a.c","Reply":"","Header":null,"Data":"dHdvwps="}` + "\x00"},
		{"translated", subFlags{raw: true, translate: "tr a-z A-Z; echo $NATS_REQUEST_SUBJECT"}, true, "ONE\\x1b[2J\na.b\n\nTWO\\u009ba.c\n\n"},
	} {
		if tc.flags.translate != "" && runtime.GOOS == "windows" {
			continue
		}
		var out strings.Builder
		p := printer{flags: &tc.flags, out: bufio.NewWriter(&out), terminal: tc.terminal}
		for _, m := range messages {
			if err := p.print(t.Context(), m); err != nil {
				t.Errorf("%s: %v", tc.why, err)
			}
		}
		testenv.Must(t, p.flush())
		if out.String() != tc.want {
			t.Errorf("%s:\n%q, want\n%q", tc.why, out.String(), tc.want)
		}
	}
	// On a terminal, JSON stays valid and contains no control characters.
	var out strings.Builder
	p := printer{flags: &subFlags{JSON: true}, out: bufio.NewWriter(&out), terminal: true}
	if err := p.print(t.Context(), &subscriber.Msg{Subject: "a", Data: []byte("\x1b\u009b\x7f\u202e")}); err != nil {
		t.Fatal(err)
	}
	testenv.Must(t, p.flush())
	var r output.Record
	if err := json.Unmarshal([]byte(out.String()), &r); err != nil || *r.Data != "\x1b\u009b\x7f\u202e" || strings.ContainsAny(out.String(), "\x1b\u009b\x7f\u202e") {
		t.Errorf("%q: %v", out.String(), err)
	}
}

// A dump does not overwrite the files of an earlier one.
func TestDump(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "2.json"), []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := printer{flags: &subFlags{dump: dir}, out: bufio.NewWriter(&strings.Builder{})}
	for _, data := range []string{"x", "y"} {
		if err := p.print(t.Context(), &subscriber.Msg{Subject: "a", Data: []byte(data)}); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"1": `"eA=="`, "2": "old", "3": `"eQ=="`} {
		if text := read(t, filepath.Join(dir, name+".json")); !strings.Contains(text, want) {
			t.Errorf("%s: %s, want %s", name, text, want)
		}
	}
}

func TestReport(t *testing.T) {
	r := report{top: 2, subjects: make(map[string]*traffic)}
	for _, subject := range []string{"c", "b", "a", "a", "b"} {
		r.add(subject, 10)
	}
	if want := "  messages          bytes  subject\n         2             20  a\n         2             20  b\n         5             50  all 3 subjects\n"; r.text() != want {
		t.Errorf("\n%swant\n%s", r.text(), want)
	}
	if want := `{"type":"subject","subject":"a","messages":2,"bytes":20}` + "\n"; !strings.HasPrefix(r.records(), want) {
		t.Errorf("%s", r.records())
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
