package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestUnknownCommand(t *testing.T) {
	for line, want := range map[string]string{
		"docter":          `unknown command "docter" for "prog"; did you mean doctor?`,
		"doc":             `unknown command "doc" for "prog"; did you mean doctor?`,
		"sbu":             `unknown command "sbu" for "prog"; did you mean sub?`,
		"subscribe":       `unknown command "subscribe" for "prog"; did you mean sub?`,
		"tub":             `unknown command "tub" for "prog"; did you mean pub or sub?`,
		"pubb -s URL a":   `unknown command "pubb" for "prog"; did you mean pub?`,
		"check conection": `unknown command "conection" for "prog check"; did you mean connection?`,
		"something":       `unknown command "something" for "prog"`,
		"--nope":          "",
		"sub a":           "",
	} {
		command := func(name string) *cobra.Command {
			return &cobra.Command{Use: name, Args: cobra.NoArgs, Run: func(*cobra.Command, []string) {}}
		}
		root, check := command("prog"), command("check")
		check.AddCommand(command("connection"))
		root.AddCommand(check, command("doctor"), command("pub"), command("sub"))
		root.SetArgs(strings.Fields(line))
		root.SetOut(io.Discard)
		root.SetErr(io.Discard)
		cmd, err := root.ExecuteC()
		if got := unknownCommand(cmd); err == nil || got != want {
			t.Errorf("%s: %q (%v), want %q", line, got, err, want)
		}
	}
}

func TestSimilarFlagsWithAnotherSeparator(t *testing.T) {
	cmd := &cobra.Command{}
	cmd.Flags().Bool("by_hand", false, "")
	cmd.Flags().Bool("drop-repeats", false, "")
	for typed, want := range map[string]string{"by-hand": "--by_hand", "drop_repeats": "--drop-repeats", "by-foot": ""} {
		if got := strings.Join(similarFlags(cmd, typed), " "); got != want {
			t.Errorf("--%s: %q, want %q", typed, got, want)
		}
	}
}

func TestMistypedFlags(t *testing.T) {
	cmd := &cobra.Command{}
	for _, name := range []string{"durable", "all", "wait", "start-sequence"} {
		cmd.Flags().Bool(name, false, "")
	}
	for typed, want := range map[string]string{
		"durabel": "--durable", "wiat": "--wait", "alll": "--all", "strat-sequense": "--start-sequence", "a": "", "want-it": "",
	} {
		if got := strings.Join(similarFlags(cmd, typed), " "); got != want {
			t.Errorf("--%s: %q, want %q", typed, got, want)
		}
	}
}
