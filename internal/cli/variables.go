package cli

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// AddVariables gives each flag of cmd an environment variable, and names it in the help. With the prefix "APP_",
// --paused-wait has APP_PAUSED_WAIT. Call it after cmd has its RunE and all of its flags.
//
// A flag on the command line replaces its variable. An empty variable is not set. Other variables with the prefix are
// ignored: [VariableWarnings] lists them.
//
// An error of the command names a variable if its text has the flag, such as --listen, or if it comes from [BlameFlags].
func AddVariables(cmd *cobra.Command, prefix string) {
	var variables []variable
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		v := variable{name: variableName(prefix, f), flag: f}
		f.Usage += " [$" + v.name + "]"
		variables = append(variables, v)
	})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		used, err := setFlags(variables)
		if err != nil {
			return err
		}
		return nameVariables(run(cmd, args), used)
	}
}

func variableName(prefix string, f *pflag.Flag) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
}

// VariableWarnings returns a warning for each variable in environ that has the prefix of [AddVariables], but no flag. Such
// a variable is probably mistyped. The warnings have no values, which may be secrets.
func VariableWarnings(cmd *cobra.Command, prefix string, environ []string) (warnings []string) {
	known := make(map[string]string) // by its letters
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		name := variableName(prefix, f)
		known[lettersOf(name)] = name
	})
	for _, entry := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(entry, "=")
		similar := known[lettersOf(name)]
		switch {
		case name == similar, Unquoted(value) == "":
		case similar != "":
			warnings = append(warnings, fmt.Sprintf("warning: the variable %s is unknown, and is ignored; did you mean %s?", name, similar))
		case strings.HasPrefix(name, prefix) && !isFromKubernetes(name, value):
			warnings = append(warnings, fmt.Sprintf("warning: the variable %s is unknown, and is ignored; --help lists the variables", name))
		}
	}
	return warnings
}

// lettersOf returns a variable's name in upper case, without separators.
func lettersOf(name string) string {
	return strings.NewReplacer("_", "", "-", "").Replace(strings.ToUpper(name))
}

// isFromKubernetes reports whether a variable has a form that Kubernetes sets for a service, such as APP_SERVICE_HOST,
// APP_PORT=tcp://… or APP_PORT_4222_TCP_ADDR.
func isFromKubernetes(name, value string) bool {
	isAddress := strings.HasSuffix(name, "_PORT") && strings.Contains(value, "://")
	return isAddress || strings.Contains(name, "_SERVICE_") || strings.Contains(name, "_PORT_")
}

// variable is the environment variable of a flag.
type variable struct {
	name string
	flag *pflag.Flag
}

// booleans has the words that people write for true and false, in addition to those of strconv.ParseBool.
var booleans = map[string]string{"yes": "true", "y": "true", "on": "true", "no": "false", "n": "false", "off": "false"}

// setFlags sets the flags that the command line lacks, and returns the variables that it has used. It continues after an
// invalid value, because a later variable may ask for errors as JSON.
func setFlags(variables []variable) (used []variable, err error) {
	for _, v := range variables {
		text := Unquoted(os.Getenv(v.name))
		if text == "" || isGiven(v.flag) {
			continue
		}
		if word, ok := booleans[strings.ToLower(text)]; ok && v.flag.Value.Type() == "bool" {
			text = word
		}
		if invalid := v.flag.Value.Set(text); invalid != nil {
			err = errors.Join(err, Usagef("%s: %s", v.name, wantedValue(v.flag, invalid)))
		}
		v.flag.Changed = true
		used = append(used, v)
	}
	return used, err
}

// isGiven reports whether the command line has the flag. A list without items, such as --server "$UNSET", does not count.
func isGiven(f *pflag.Flag) bool {
	if list, ok := f.Value.(*listValue); ok {
		return *list != ""
	}
	return f.Changed
}

// BlameFlags marks err as caused by the value of one of these flags, for [AddVariables]. It returns nil for nil.
func BlameFlags(err error, flags ...string) error {
	if err == nil {
		return nil
	}
	return &settingError{err: err, text: err.Error(), flags: flags}
}

// settingError is an error in the value of a flag or of its variable.
type settingError struct {
	err   error
	text  string
	flags []string // names without "--"
}

func (e *settingError) Error() string { return e.text }
func (e *settingError) Unwrap() error { return e.err }

// blamedFlags returns the flags of BlameFlags. For other errors, it returns the flags in the text.
func blamedFlags(err error) (flags []string) {
	if blamed, ok := errors.AsType[*settingError](err); ok {
		return blamed.flags
	}
	for word := range strings.FieldsSeq(err.Error()) {
		if name, ok := strings.CutPrefix(word, "--"); ok {
			flags = append(flags, strings.TrimRight(name, ",.:;"))
		}
	}
	return flags
}

// nameVariables puts the variables that have caused err at the beginning of its text.
func nameVariables(err error, used []variable) error {
	if err == nil {
		return nil
	}
	text := Text(err)
	flags := blamedFlags(err)
	var names []string
	for _, v := range used {
		if slices.Contains(flags, v.flag.Name) {
			flag := "--" + v.flag.Name
			names = append(names, v.name)
			text = strings.TrimPrefix(text, flag+": ")
			text = strings.TrimPrefix(text, fmt.Sprintf("%s %q: ", flag, v.flag.Value)) // the value may be a misplaced secret
		}
	}
	if len(names) == 0 {
		return err
	}
	return &settingError{err: err, text: strings.Join(names, ", ") + ": " + text}
}
