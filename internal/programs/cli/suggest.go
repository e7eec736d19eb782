package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"vigil/internal/typo"
)

// unknownCommand returns the text of an error if the first argument of cmd should be a subcommand, otherwise "". This
// error replaces one about a flag: after a mistyped command, all of its flags are unknown, too.
func unknownCommand(cmd *cobra.Command) string {
	args := cmd.Flags().Args() // after an error in a flag, only the arguments before it
	if !cmd.HasAvailableSubCommands() || len(args) == 0 || cmd.ValidateArgs(args[:1]) == nil {
		return ""
	}
	text := fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	if names := similarCommands(cmd, args[0]); len(names) > 0 {
		text += "; did you mean " + strings.Join(names, " or ") + "?"
	}
	return text
}

// similarCommands returns the subcommands of cmd that are most similar to typed.
func similarCommands(cmd *cobra.Command, typed string) []string {
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && strings.HasPrefix(typed, sub.Name()) { // "subscribe" for "sub"
			names = append(names, sub.Name())
		}
	}
	for edits := 1; edits <= 2 && len(names) == 0; edits++ { // two swapped letters are two edits
		cmd.SuggestionsMinimumDistance = edits
		names = cmd.SuggestionsFor(typed)
	}
	return names
}

// similarFlags returns the flags of cmd that have typed as one of their words, such as --connection-name for "name".
// It also returns a flag that differs from typed only in "-" and "_". Without such flags, it returns mistypedFlags.
func similarFlags(cmd *cobra.Command, typed string) []string {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		hasWord := slices.Contains(strings.Split(f.Name, "-"), typed)
		hasSameWords := strings.ReplaceAll(f.Name, "_", "-") == strings.ReplaceAll(typed, "_", "-")
		if !f.Hidden && (hasWord || hasSameWords) {
			names = append(names, "--"+f.Name)
		}
	})
	if len(names) == 0 {
		return mistypedFlags(cmd, typed)
	}
	return names
}

// mistypedFlags returns the flags of cmd that differ from typed by the fewest typing errors. A name may have one error
// for every four letters, and two at most.
func mistypedFlags(cmd *cobra.Command, typed string) []string {
	var names []string
	for errs := 1; errs <= min(2, len(typed)/4) && len(names) == 0; errs++ {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && typo.Distance(f.Name, typed) == errs {
				names = append(names, "--"+f.Name)
			}
		})
	}
	return names
}
