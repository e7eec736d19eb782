package connect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"vigil/auth"
	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
)

// ContextCommand returns the command vigil context. A context is a file with a server's URL and a
// login, which --context selects by its name.
func ContextCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "context",
		Aliases: []string{"ctx"},
		Short:   "Manage contexts: named servers and logins, shared with the nats tool",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return cli.Usagef("missing subcommand; use ls, add, select, unselect, show or rm, such as 'vigil context ls'")
		},
	}
	cmd.AddCommand(contextListCommand(), contextAddCommand(), contextSelectCommand(),
		contextUnselectCommand(), contextShowCommand(), contextRemoveCommand())
	return cmd
}

func contextListCommand() *cobra.Command {
	var names bool
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the contexts; a star marks the selected one",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, err := contextDir()
			if err != nil {
				return err
			}
			if names {
				for _, name := range contextNames() {
					fmt.Fprintln(cmd.OutOrStdout(), name)
				}
				return nil
			}
			return listContexts(cmd, dir)
		},
	}
	cmd.Flags().BoolVar(&names, "names", false, "print only the names")
	return cmd
}

// listContexts prints each context with its URL and description, or with the error if its file
// cannot be read.
func listContexts(cmd *cobra.Command, dir string) error {
	selected, err := selectedContext(dir)
	if err != nil {
		return err
	}
	names := contextNames()
	if len(names) == 0 {
		fmt.Fprintf(os.Stderr, "no contexts in %s; create one with 'vigil context add NAME --server nats://broker:4222'\n", dir)
	}
	table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	for _, name := range names {
		s, err := readContext(name, filepath.Join(dir, name+contextSuffix))
		description := s.Description
		if err != nil {
			description = err.Error()
		}
		star := " "
		if name == selected {
			star = "*"
		}
		fmt.Fprintf(table, "%s %s\t%s\t%s\n", star, name, withoutUser(cmp.Or(s.URL, defaultURL)), cli.Visible(description))
	}
	return table.Flush()
}

func contextAddCommand() *cobra.Command {
	var s Settings
	var alsoSelect bool
	cmd := &cobra.Command{
		Use:     "add NAME",
		Aliases: []string{"create", "save"},
		Short:   "Create a context, or change it",
		Long: `Create a context. If it exists, only the settings given by flags change; a login
replaces the old one completely.

Passwords and tokens are written to the context's file as you give them. To keep
them elsewhere, write where they are: env://NAME for a variable, file:///path for a
file.`,
		Example: `  vigil context add prod --server tls://broker.example --creds prod.creds --select
  vigil context add test --server nats://test:4222 --user app --password env://TEST_PASSWORD`,
		Args: oneContextName,
		RunE: func(_ *cobra.Command, args []string) error {
			if err := errors.Join(checkURLs(s.URL), s.checkSingleLogin()); err != nil {
				return err
			}
			if err := addContext(args[0], s); err != nil || !alsoSelect {
				return err
			}
			return selectContext(args[0])
		},
	}
	s.register(cmd)
	flags := cmd.Flags()
	flags.StringVar(&s.Description, "description", "", "description of the context")
	flags.StringVar(&s.Domain, "js-domain", "", "JetStream `domain` for the commands that use streams")
	flags.BoolVar(&alsoSelect, "select", false, "also select the context")
	return cmd
}

// checkSingleLogin returns an error for more than one login, as the nats tool does for a context.
func (s Settings) checkSingleLogin() error {
	n := 0
	for _, login := range []string{s.User, s.Token, s.Creds, s.NKey} {
		if login != "" {
			n++
		}
	}
	if n > 1 {
		return cli.Usagef("want only one of --user, --token, --creds and --nkey")
	}
	return nil
}

// oneContextName is a cobra.PositionalArgs for the name of one context.
func oneContextName(_ *cobra.Command, args []string) error {
	if len(args) == 1 {
		return checkContextName(args[0])
	}
	return cli.Usagef("want the name of one context, such as prod; existing contexts: %s", contextList())
}

// addContext creates or changes the file of a context. If the file exists, addContext changes only the
// settings that s has. It keeps all others, also those that only the nats tool uses. If s has a login, it
// replaces the whole login in the file.
func addContext(name string, s Settings) error {
	dir, err := contextDir()
	if err != nil {
		return err
	}
	path := filepath.Join(dir, name+contextSuffix)
	merged := make(map[string]any)
	old, err := auth.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(old, &merged)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("context %q: %s: %w", name, path, err)
	}
	if s.hasLogin() {
		for _, key := range []string{"user", "password", "token", "creds", "nkey", "user_jwt", "user_seed", "nsc"} {
			delete(merged, key)
		}
	}
	if s.User != "" && s.Password == "" {
		s.User, s.Token = "", s.User // --user without a password is a token
	}
	for _, file := range []*string{&s.Creds, &s.NKey, &s.Cert, &s.Key, &s.CA} {
		// Make the path absolute, because the context is also used from other working directories.
		if _, err := os.Stat(*file); err == nil {
			if *file, err = filepath.Abs(*file); err != nil {
				return err
			}
		}
	}
	given := make(map[string]any) // s as a JSON object
	text, err := json.Marshal(s)
	if err == nil {
		err = json.Unmarshal(text, &given)
	}
	for key, value := range given {
		// An empty setting in s does not replace the value in the file.
		isSet := value != "" && value != false
		if _, exists := merged[key]; isSet || !exists {
			merged[key] = value
		}
	}
	if err == nil {
		text, err = json.MarshalIndent(merged, "", "  ")
	}
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err == nil {
		err = output.ReplaceFile(path, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("context %q: %w", name, err)
	}
	return nil
}

func contextSelectCommand() *cobra.Command {
	return &cobra.Command{
		Use:               "select NAME",
		Aliases:           []string{"switch", "set"},
		Short:             "Select the context to use when --context is not given",
		Args:              oneContextName,
		ValidArgsFunction: completeContexts,
		RunE:              func(_ *cobra.Command, args []string) error { return selectContext(args[0]) },
	}
}

func contextUnselectCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "unselect",
		Short: "Use no context when --context is not given",
		Args:  cobra.NoArgs,
		RunE:  func(*cobra.Command, []string) error { return selectContext("") },
	}
}

func contextShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:               "show [NAME]",
		Aliases:           []string{"info"},
		Short:             "Show a context, by default $NATS_CONTEXT or the selected one, without its secrets",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeContexts,
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := loadContext(cmp.Or(strings.Join(args, ""), os.Getenv("NATS_CONTEXT")), false)
			if err != nil {
				return err
			}
			return s.print(cmd.OutOrStdout())
		},
	}
}

// print prints the settings, one per line. It hides secrets. A credentials or seed setting is
// printed only if it is a path or a reference, because it can also be the secret itself.
func (s Settings) print(out io.Writer) error {
	s.URL = withoutUser(cmp.Or(s.URL, defaultURL))
	for _, secret := range []*string{&s.Password, &s.Token, &s.JWT, &s.Seed, &s.Creds, &s.NKey} {
		scheme, _ := parseReference(*secret)
		isReference := scheme == "env" || scheme == "file"
		isPath := scheme == "" && (secret == &s.Creds || secret == &s.NKey) && strings.ContainsAny(*secret, `/\`)
		if *secret != "" && !isReference && !isPath {
			*secret = "(not shown)"
		}
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, line := range []struct{ name, value string }{
		{"description", s.Description}, {"url", s.URL}, {"user", s.User}, {"password", s.Password}, {"token", s.Token}, {"creds", s.Creds},
		{"nkey", s.NKey}, {"user_jwt", s.JWT}, {"user_seed", s.Seed}, {"cert", s.Cert}, {"key", s.Key}, {"ca", s.CA}, {"inbox_prefix", s.InboxPrefix},
		{"jetstream_domain", s.Domain}, {"jetstream_api_prefix", s.APIPrefix},
	} {
		if line.value != "" {
			fmt.Fprintf(table, "%s\t%s\n", line.name, cli.Visible(line.value))
		}
	}
	return table.Flush()
}

func contextRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "rm NAME",
		Aliases:           []string{"delete", "remove"},
		Short:             "Remove a context",
		Args:              oneContextName,
		ValidArgsFunction: completeContexts,
		RunE:              func(_ *cobra.Command, args []string) error { return removeContext(args[0]) },
	}
	cmd.Flags().BoolP("force", "f", false, "no effect; the nats tool needs it to delete without asking")
	cmd.Flags().Lookup("force").Hidden = true
	return cmd
}

// removeContext removes a context. If it was selected, no context is selected afterwards.
func removeContext(name string) error {
	dir, err := contextDir()
	if err != nil {
		return err
	}
	err = os.Remove(filepath.Join(dir, name+contextSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return errUnknownContext(name)
	}
	if err != nil {
		return fmt.Errorf("context %q: %w", name, err)
	}
	if selected, err := selectedContext(dir); err != nil || selected != name {
		return err
	}
	return selectContext("")
}

// selectContext selects a context, or none if name is "". It writes the name of the previously selected
// context to previous-context.txt, as the nats tool does.
func selectContext(name string) error {
	dir, err := contextDir()
	if err != nil {
		return err
	}
	if name != "" && !slices.Contains(contextNames(), name) {
		return errUnknownContext(name)
	}
	previous, err := selectedContext(dir)
	if err == nil && previous != "" {
		err = output.ReplaceFile(filepath.Join(filepath.Dir(dir), "previous-context.txt"), []byte(previous), 0o600)
	}
	if err != nil {
		return fmt.Errorf("select a context: %w", err)
	}
	if name != "" {
		err = output.ReplaceFile(selectionFile(dir), []byte(name), 0o600)
	} else if err = os.Remove(selectionFile(dir)); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("select a context: %w", err)
	}
	return nil
}
