package conf

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// numbered returns n lines. In each, # is replaced by the line's number.
func numbered(n int, line string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(line, "#", fmt.Sprint(i)) + "\n")
	}
	return b.String()
}

// largeFiles return configurations whose length is proportional to n.
var largeFiles = map[string]func(n int) string{
	"blocks": func(n int) string { return "server_tags: [" + numbered(n, "(\ntag #\n)") + "]" },
	"imports": func(n int) string {
		return fmt.Sprintf("accounts { S {exports: [%s]}, A {imports: [%s]} }",
			numbered(n, "{service: 's.#.*', latency: results}"), numbered(n, "{service: {account: S, subject: s.#.a}}"))
	},
	"mutual imports": func(n int) string {
		return fmt.Sprintf("accounts { A {exports: [{service: 'a.*'}], imports: [%s]}, B {exports: [{service: 'b.*'}], imports: [%s]} }",
			numbered(n, "{service: {account: B, subject: b.#}}"), numbered(n, "{service: {account: A, subject: a.#}}"))
	},
	"importers": func(n int) string {
		return fmt.Sprintf("accounts { S {exports: [%s]}\n%s }", numbered(n, "{stream: s, accounts: [A#]}"),
			numbered(n, "A# {users: [{user: u#, password: p}], imports: [{stream: {account: S, subject: s}}]}"))
	},
}

// costOfRead returns the allocated bytes and the time for reading a configuration.
func costOfRead(t *testing.T, text string) (bytes uint64, elapsed time.Duration) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := time.Now()
	_, err := reading(map[string]string{"a": text}).configuration("a")
	elapsed = time.Since(start)
	runtime.ReadMemStats(&after)
	testenv.Must(t, err)
	return after.TotalAlloc - before.TotalAlloc, elapsed
}

func TestAllocationsGrowWithTheFile(t *testing.T) {
	for name, file := range largeFiles {
		few, _ := costOfRead(t, file(200))
		if many, _ := costOfRead(t, file(1600)); many > 16*few {
			t.Errorf("%s: %d bytes, and %d for a file that is 8 times as long", name, few, many)
		}
	}
}

func TestTimeGrowsWithTheFile(t *testing.T) {
	testenv.NeedLong(t)
	for name, file := range largeFiles {
		_, few := costOfRead(t, file(4000))
		_, many := costOfRead(t, file(32000))
		t.Log(name, few, many)
		if many > 24*few {
			t.Errorf("%s: %v, and %v for a file that is 8 times as long", name, few, many)
		}
	}
}

// An environment variable is parsed once, however often others refer to it.
func TestNestedVariables(t *testing.T) {
	s := reading(map[string]string{"a": "server_tags: $xxxxxxxxxx"})
	lookups := 0
	s.env = func(name string) (string, bool) {
		lookups++
		if name == "x" {
			return "tag", true
		}
		return fmt.Sprintf("[$%s, $%[1]s]", name[1:]), true
	}
	if _, err := s.configuration("a"); err != nil || lookups != 10 {
		t.Errorf("%d lookups of 10 variables, error %v", lookups, err)
	}
}
