//go:build slow

package main

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"vigil/internal/testenv"
)

// The progress line fits into the terminal.
func TestBar(t *testing.T) {
	const begin = " 25 % █████░░░░░░░░░░░░░░░ 1m1s  "
	for want, b := range map[string]bar{
		"jitter, phi":          {1, 4, 0, "jitter, phi"},
		"9s left; jitter, phi": {1, 4, 70 * time.Second, "jitter, phi"}, // the time left decreases between two calls
		"0s left":              {1, 4, time.Second, ""},
	} {
		if got := b.line(61500*time.Millisecond, 80); got != begin+want {
			t.Errorf("%q, want %q", got, begin+want)
		}
	}
	for width := 1; width <= 100; width++ {
		for _, b := range []bar{{}, {5, 4, time.Hour, strings.Repeat("long ", 40)}} {
			if n := utf8.RuneCountInString(b.line(time.Hour, width)); n >= width {
				t.Errorf("%d characters for a width of %d", n, width)
			}
		}
	}
}

// Environment variables may come before a program, as in a shell.
func TestProgramWithVariables(t *testing.T) {
	testenv.NeedPrograms(t, "ls")
	var f matrixFlags
	f.Programs = []string{"DEBUG=1 my-consumer {url}", "ls"}
	if err := f.checkPrograms(); err != nil || f.Programs[0] != "env DEBUG=1 my-consumer {url}" || f.Programs[1] != "ls" {
		t.Errorf("%q, %v", f.Programs, err)
	}
}

// Wrong flags are reported before the measurement begins.
func TestMatrixChecksFirst(t *testing.T) {
	for _, tc := range []struct{ exec, html, want string }{
		{"no-such-program {url}", "", "there is no program no-such-program; give its path"},
		{" ", "", "--exec: want a command such as"},
		{"./no-such-program {url}", "", "./no-such-program: no such file"},
		{"", "/gone/x.html", "write the report: open /gone/x.html"},
	} {
		root := rootCommand()
		root.SilenceErrors, root.SilenceUsage = true, true
		args := []string{"matrix", "--quick", "--html", tc.html}
		if tc.exec != "" {
			args = append(args, "--exec", tc.exec)
		}
		root.SetArgs(args)
		if err := root.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
