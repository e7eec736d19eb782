package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Nagios takes status 2 for "critical", so a command line error needs another one.
func TestUsageStatus(t *testing.T) {
	root := &cobra.Command{Use: "prog", Args: cobra.NoArgs, RunE: func(*cobra.Command, []string) error { return Usagef("no") }}
	SetUsageStatus(root, 3)
	for _, args := range [][]string{nil, {"--nope"}, {"x"}} {
		root.SetArgs(args)
		if status := Run(root); status != 3 {
			t.Errorf("%v: status %d", args, status)
		}
	}
}

// run runs a command and returns its exit status and what it printed to standard error.
func run(t *testing.T, f func(*cobra.Command, []string) error, args ...string) (status int, printed string) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr := os.Stderr
	os.Stderr = w
	defer func() { os.Stderr = stderr }()
	root := &cobra.Command{Use: "prog", Args: cobra.NoArgs, RunE: f}
	root.Flags().Bool("flag", false, "a flag")
	root.SetArgs(args)
	status = Run(root)
	w.Close()
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return status, string(text)
}

// Users' scripts depend on these statuses.
func TestStatus(t *testing.T) {
	for _, tc := range []struct {
		name   string
		err    error
		args   []string
		status int
		text   string
	}{
		{"success says nothing", nil, nil, OK, ""},
		{"an error is printed in one line", errors.New("no luck"), nil, Failed, "prog: no luck\n"},
		{"two errors, too", errors.Join(errors.New("no luck"), errors.New("no hope")), nil, Failed, "prog: no luck; no hope\n"},
		{"a heading with a list", errors.New("none\n\ta: no\n\tb: no"), nil, Failed, "prog: none: a: no; b: no\n"},
		{"a usage error", Usagef("bad %d", 7), nil, Usage, "prog: bad 7 (see 'prog --help')\n"},
		{"an unknown flag", nil, []string{"--nope"}, Usage, "prog: unknown flag: --nope (see 'prog --help')\n"},
		{"an unexpected argument", nil, []string{"x"}, Usage, "prog: unknown command \"x\" for \"prog\" (see 'prog --help')\n"},
		{"an error with its own status", &StatusError{NoResponders, errors.New("nobody")}, nil, NoResponders, "prog: nobody\n"},
		{"a status without a message", fmt.Errorf("check: %w", &StatusError{Status: 2}), nil, 2, ""},
		{"a timeout", fmt.Errorf("wait: %w", context.DeadlineExceeded), nil, Timeout, "prog: wait: context deadline exceeded\n"},
		{"canceled, but not by a signal", context.Canceled, nil, Failed, "prog: context canceled\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			status, text := run(t, func(*cobra.Command, []string) error { return tc.err }, tc.args...)
			if status != tc.status || text != tc.text {
				t.Errorf("status %d and %q, want %d and %q", status, text, tc.status, tc.text)
			}
		})
	}
}

// After a wrong number of arguments, the error shows the usage line.
func TestArguments(t *testing.T) {
	root := &cobra.Command{Use: "prog", Args: cobra.NoArgs}
	for _, sub := range []*cobra.Command{{Use: "say WORD [WHEN]", Args: cobra.RangeArgs(1, 2)}, {Use: "ping", Args: cobra.NoArgs}} {
		sub.RunE = func(*cobra.Command, []string) error { return nil }
		root.AddCommand(sub)
	}
	explainArgs(root)
	for line, want := range map[string]string{
		"say a":     "",
		"say":       "want 'prog say WORD [WHEN]', got no arguments",
		"say a b c": "want 'prog say WORD [WHEN]', got 3 arguments; put quotes around an argument that contains spaces",
		"ping a":    "want 'prog ping', got 1 argument",
	} {
		root.SetArgs(strings.Fields(line))
		root.SilenceErrors, root.SilenceUsage = true, true
		if err := root.Execute(); err == nil && want != "" || err != nil && err.Error() != want {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

// Fit keeps the first lines.
func TestFit(t *testing.T) {
	for _, tc := range []struct {
		text          string
		width, height int
		want          string
	}{
		{"a\nb\nc", 80, 4, "a\nb\nc"},
		{"a\nb\nc", 80, 3, "a\n…"},
		{"aaaa\nb\nc", 2, 5, "aaaa\nb\nc"},
		{"aaaa\nb\nc", 2, 4, "aaaa\n…"},
		{"a\nbbbbbb\nc", 2, 4, "a\n…"},
	} {
		if got := fit(tc.text, tc.width, tc.height); got != tc.want {
			t.Errorf("%q in %d times %d: %q, want %q", tc.text, tc.width, tc.height, got, tc.want)
		}
	}
}

func TestInterrupted(t *testing.T) {
	status, text := run(t, func(cmd *cobra.Command, _ []string) error {
		self, err := os.FindProcess(os.Getpid())
		if err != nil {
			return err
		}
		if err := self.Signal(os.Interrupt); err != nil {
			t.Skip("this system does not deliver the signal: ", err)
		}
		<-cmd.Context().Done()
		return cmd.Context().Err()
	})
	if status != Interrupted || !strings.Contains(text, "interrupted") {
		t.Errorf("status %d and %q, want %d", status, text, Interrupted)
	}
}

func TestNoColourInAFile(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if Terminal(f) || Colour(f) || Width(f) != 0 {
		t.Error("a file is treated as a terminal")
	}
}
