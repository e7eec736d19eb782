package cli

import (
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestParseTime(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"5s": 5 * time.Second, "5 s": 5 * time.Second, "5": 5 * time.Second, " 0.5 ": 500 * time.Millisecond, "0": 0, "-1s": -time.Second, "- 1 s": -1,
		"1m30": 90 * time.Second, "1m30s": 90 * time.Second, "1 min 30 sec": 90 * time.Second, "1h30": 90 * time.Minute, "2 hours": 2 * time.Hour,
		"1,5s": 1500 * time.Millisecond, "0,25": 250 * time.Millisecond, "500 ms": 500 * time.Millisecond, "-5": -5 * time.Second,
		"7d": 168 * time.Hour, "0.1 Days": 144 * time.Minute, "1w1d1h30": 11610 * time.Minute, "1d12": -1, "1.2.3d": -1, "300y": -1, "1M": -1,
		"": -1, "abc": -1, "5 apples": -1, "1,500s": -1, "1,5,5s": -1, ",5s": -1, "1.2.3s": -1, "s": -1, "5ms5": -1, "5 5": -1, "1s500": -1, "99999999999h": -1, "5s,": -1,
	} {
		got, err := ParseTime(text)
		if want == -1 {
			if err == nil {
				t.Errorf("%q is parsed as %v", text, got)
			}
		} else if err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
}

// ParseTime returns the same as time.ParseDuration for everything that the latter accepts.
func FuzzParseTime(f *testing.F) {
	f.Add("1m30")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseTime(text)
		if want, goErr := time.ParseDuration(text); goErr == nil && (err != nil || got != want) {
			t.Fatalf("%q: %v, %v, want %v", text, got, err, want)
		}
	})
}

// The error for an invalid value contains an example of a valid one.
func TestFlagErrors(t *testing.T) {
	root := &cobra.Command{Use: "prog", RunE: func(*cobra.Command, []string) error { return nil }}
	root.SetFlagErrorFunc(flagError)
	root.SilenceErrors, root.SilenceUsage = true, true
	flags := root.Flags()
	var d time.Duration
	flags.Var(Time(&d, time.Second), "wait", "")
	flags.Duration("sleep", 0, "")
	flags.Int("count", 0, "")
	flags.Float64("days", 0, "")
	flags.Bool("raw", false, "")
	for arg, want := range map[string]string{
		"--wait=abc":  `--wait "abc": want a time such as 500ms, 5s or 1m30s`,
		"--sleep=abc": `--sleep "abc": want a time such as 500ms, 5s or 1m30s`,
		"--count=abc": `--count "abc": want a whole number such as 10`,
		"--days=abc":  `--days "abc": want a number such as 1.5`,
		"--raw=abc":   `--raw "abc": want true or false`,
		"--nope":      "unknown flag: --nope",
	} {
		root.SetArgs([]string{arg})
		if err := root.Execute(); err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", arg, err, want)
		}
	}
	if d != time.Second {
		t.Errorf("an invalid value changed the default to %v", d)
	}
}

func TestVisible(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "",
		"naïve 🔑\tx\r\n":               "naïve 🔑\tx\r\n",
		"\x1b]0;owned\x07\x1b[2J":      `\x1b]0;owned\x07\x1b[2J`,
		"paid\rnot":                    `paid\x0dnot`,
		"\x9b2J \u009b2J \xff":         `\x9b2J \u009b2J \xff`,
		"a\u202eb\u2066\x00\x7f\u200d": "a\\u202eb\\u2066\\x00\\u007f\u200d",
		"�":                            "�",
	} {
		if got := Visible(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
