package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"vigil/internal/base/typo"
	"vigil/internal/protocol/subject"
)

// hintPrefix begins the keys of the annotations that AddHint stores.
const hintPrefix = "vigil hint for "

// AddHint sets the advice in the error for unknown subcommands or flags of cmd. Write a flag with its dashes.
func AddHint(cmd *cobra.Command, hint string, unknown ...string) {
	for _, word := range unknown {
		annotate(cmd, hintPrefix+word, hint)
	}
}

// flagHint returns the advice for an unknown flag, or "".
func flagHint(cmd *cobra.Command, unknown *pflag.NotExistError) string {
	typed := "--" + unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); letters != "" {
		typed = "-" + letters
	}
	if hint := cmd.Annotations[hintPrefix+typed]; hint != "" {
		return hint
	}
	names := similarFlags(cmd, unknown.GetSpecifiedName())
	if (typed == "--js" || typed == "-js") && cmd.Flags().Lookup("jetstream") != nil { // its name in nats-server
		names = []string{"--jetstream"}
	}
	if len(names) == 0 {
		return ""
	}
	return "did you mean " + strings.Join(names, " or ") + "?"
}

// quotesHint returns advice to append if err is about a subject that ends with a dot. A shell takes the > of orders.> for a
// redirection, and passes only the rest.
func quotesHint(err error) string {
	if bad, ok := errors.AsType[*subject.Error](err); ok && strings.HasSuffix(bad.Subject, ".") {
		return fmt.Sprintf("; if you typed %q, put quotes around it: a shell takes > for a redirection", bad.Subject+">")
	}
	return ""
}

// unknownCommand returns the text of an error if the first argument of cmd should be a subcommand, otherwise "". This
// error replaces one about a flag: after a mistyped command, all of its flags are unknown, too.
func unknownCommand(cmd *cobra.Command) string {
	args := cmd.Flags().Args() // after an error in a flag, only the arguments before it
	if !cmd.HasAvailableSubCommands() || len(args) == 0 || cmd.ValidateArgs(args[:1]) == nil {
		return ""
	}
	text := fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	if hint := cmd.Annotations[hintPrefix+args[0]]; hint != "" {
		return text + "; " + hint
	}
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
