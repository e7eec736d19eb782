// Package cli has the common parts of Vigil's command-line programs: exit statuses, error messages,
// colours, a status line on the terminal, and the manual page. [Run] runs a program:
//
//	func main() { os.Exit(cli.Run(rootCommand())) }
package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// Exit statuses.
const (
	OK           = 0
	Failed       = 1
	Usage        = 2
	Timeout      = 3 // the program waited too long
	NoResponders = 4 // a request has no subscribers
	NoFile       = 5 // vigil broker -t has correct flags, but no file to check
	Interrupted  = 130
)

// StatusError is an error with its own exit status.
type StatusError struct {
	Status int
	Err    error // nil exits without a message
}

// Error implements error.
func (e *StatusError) Error() string {
	if e.Err == nil {
		return "status " + strconv.Itoa(e.Status)
	}
	return e.Err.Error()
}

// Unwrap returns e.Err.
func (e *StatusError) Unwrap() error { return e.Err }

// UsageError is an error in the command line.
type UsageError struct{ Err error }

// Error implements error.
func (e *UsageError) Error() string { return e.Err.Error() }

// Unwrap returns e.Err.
func (e *UsageError) Unwrap() error { return e.Err }

// Usagef returns a UsageError with a formatted text.
func Usagef(format string, args ...any) error {
	return &UsageError{fmt.Errorf(format, args...)}
}

// Version returns the program's version from its build information: the version given to go install,
// or one made from the tag or commit. It is "(devel)" if the build information has none.
func Version() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "(devel)"
}

// About describes how the program was built, in several lines: its version, the commit if known,
// and the version of Go with the operating system.
func About(name string) string {
	text := name + " " + Version() + "\n"
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return text
	}
	settings := make(map[string]string)
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	if commit := settings["vcs.revision"]; commit != "" {
		text += "commit " + commit + " of " + settings["vcs.time"]
		if settings["vcs.modified"] == "true" {
			text += ", with uncommitted changes"
		}
		text += "\n"
	}
	return text + info.GoVersion + " " + runtime.GOOS + "/" + runtime.GOARCH + "\n"
}

// usageStatus is the key of an annotation: a value that cobra stores with a command. This one is the
// command's exit status after an error in the command line. Without it, the status is Usage.
const usageStatus = "vigil usage status"

// SetUsageStatus sets the exit status of cmd for an error in the command line.
// Commands for Nagios need it, because status 2 is "critical" there.
func SetUsageStatus(cmd *cobra.Command, status int) { annotate(cmd, usageStatus, strconv.Itoa(status)) }

// annotate stores a value in cmd.
func annotate(cmd *cobra.Command, name, value string) {
	if cmd.Annotations == nil {
		cmd.Annotations = make(map[string]string)
	}
	cmd.Annotations[name] = value
}

// errorsAsJSON is the key of another annotation. The value is the name of the flag, such as "json", with
// which the command prints errors as JSON.
const errorsAsJSON = "vigil errors as JSON"

// PrintErrorsAsJSON makes cmd print errors as JSON if the flag with this name is set.
func PrintErrorsAsJSON(cmd *cobra.Command, flag string) { annotate(cmd, errorsAsJSON, flag) }

// wantsJSON reports whether the user asked for JSON. If the command line is invalid, cobra may not have
// set the flag, so wantsJSON also searches the arguments themselves.
func wantsJSON(cmd *cobra.Command) bool {
	f := cmd.Flags().Lookup(cmd.Annotations[errorsAsJSON])
	if f == nil {
		return false
	}
	hasLong := slices.Contains(os.Args, "--"+f.Name)
	hasShort := f.Shorthand != "" && slices.Contains(os.Args, "-"+f.Shorthand)
	return f.Value.String() == "true" || hasLong || hasShort
}

// Failure is an error as a line of JSON. It has the fields event and text like connection events,
// because programs read both from the same output.
type Failure struct {
	Type   string    `json:"type"` // "error"
	Time   time.Time `json:"time"`
	Event  string    `json:"event"` // also "error"
	Text   string    `json:"text"`  // same as Error
	Error  string    `json:"error"`
	Status int       `json:"exit_status"`
}

// printError prints an error to standard error and returns status.
func printError(cmd *cobra.Command, status int, text string) int {
	line := cmd.Root().Name() + ": " + Visible(text)
	if wantsJSON(cmd) {
		encoded, err := json.Marshal(Failure{"error", time.Now(), "error", text, text, status})
		if err != nil {
			panic(err) // strings, numbers and times of this century can be encoded
		}
		line = string(encoded)
	}
	fmt.Fprintln(os.Stderr, line)
	return status
}

// usageStatusOf returns the exit status of cmd after an error in the command line.
func usageStatusOf(cmd *cobra.Command) int {
	if status, err := strconv.Atoi(cmd.Annotations[usageStatus]); err == nil {
		return status
	}
	return Usage
}

// Run runs the program's command line and returns the exit status. It prints an error in one line to
// standard error. SIGINT and SIGTERM cancel the command's context; a second signal ends the process.
// If an error comes from the deadline of a context, the status is Timeout.
func Run(root *cobra.Command) int {
	ctx, stop := untilFirstSignal()
	defer stop()
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetFlagErrorFunc(flagError)
	explainArgs(root)
	showPlainSwitches(root)
	started := false // whether the command runs; all earlier errors are in the command line
	root.PersistentPreRun = func(*cobra.Command, []string) { started = true }
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return OK
	}
	_, isUsageError := errors.AsType[*UsageError](err)
	status, hasStatus := errors.AsType[*StatusError](err)
	if hasStatus && status.Err == nil {
		return status.Status
	}
	text := inOneLine(Text(err))
	if unknown := unknownCommand(cmd); !started && unknown != "" {
		text = unknown
	}
	switch {
	case !started || isUsageError:
		return printError(cmd, usageStatusOf(cmd), text+quotesHint(err)+" (see '"+cmd.CommandPath()+" --help')")
	case errors.Is(err, context.Canceled) && ctx.Err() != nil:
		return printError(cmd, Interrupted, "interrupted")
	case hasStatus:
		return printError(cmd, status.Status, text)
	case errors.Is(err, context.DeadlineExceeded):
		return printError(cmd, Timeout, text)
	}
	return printError(cmd, Failed, text)
}

// inOneLine joins the lines of an error. errors.Join puts each error on its own line, and some
// errors have an indented list below a heading.
func inOneLine(text string) string {
	text = strings.Replace(text, "\n\t", ": ", 1)
	return strings.NewReplacer("\n\t", "; ", "\n", "; ").Replace(text)
}

// explainArgs makes all commands print their usage line when the number of arguments is wrong.
func explainArgs(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		explainArgs(sub)
	}
	check := cmd.Args
	if check == nil || !cmd.HasParent() || cmd.HasSubCommands() {
		return // the arguments are subcommands, and cobra reports unknown ones
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if _, explained := errors.AsType[*UsageError](err); err == nil || explained {
			return err
		}
		got := "no arguments"
		switch n := len(args); {
		case n == 1:
			got = "1 argument"
		case n > 1:
			got = strconv.Itoa(n) + " arguments; put quotes around an argument that contains spaces"
		}
		use, _, _ := strings.Cut(cmd.Use, " [flags]")
		return Usagef("want '%s %s', got %s", cmd.Parent().CommandPath(), use, got)
	}
}

// Terminal reports whether f is a terminal.
func Terminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// Width returns the width of the terminal f in characters, or 0 if f is not a terminal.
func Width(f *os.File) int {
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// Fit cuts text to the height of the terminal f, so that its first lines do not scroll away. The
// last line of a cut text is "…".
func Fit(f *os.File, text string) string {
	width, height, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return text
	}
	return fit(text, width, height)
}

// fit is Fit for a terminal of this size.
func fit(text string, width, height int) string {
	lines := strings.Split(text, "\n")
	remaining := height - 1 // rows of the terminal; the cursor needs one after the text
	fitting := 0            // number of lines that fit together with a row for "…"
	for i, line := range lines {
		remaining -= 1 + max(utf8.RuneCountInString(line)-1, 0)/max(width, 1) // a long line takes several rows
		if remaining < 0 {
			return strings.Join(append(lines[:fitting], "…"), "\n")
		}
		if remaining > 0 {
			fitting = i + 1
		}
	}
	return text
}

// Colour reports whether output to f can have colours: f must be a terminal, and NO_COLOR not set
// (https://no-color.org).
func Colour(f *os.File) bool { return os.Getenv("NO_COLOR") == "" && Terminal(f) }

// Text returns the text of an error without the names of Go packages, which mean nothing to users of
// a command.
func Text(err error) string {
	text := err.Error()
	for _, name := range [...]string{"subscriber: ", "publisher: ", "auth: TLS: "} {
		text = strings.TrimPrefix(text, name)
	}
	return goNames.Replace(text)
}

// goNames removes the names of packages from the middle of an error text, and names flags in place of fields.
var goNames = strings.NewReplacer(": subscriber: ", ": ", ": publisher: ", ": ", "Config.InboxPrefix", "--inbox-prefix", "Config.Name", "--connection-name")
