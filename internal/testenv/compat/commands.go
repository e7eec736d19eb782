package compat

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"vigil/internal/cli"
)

// Commands returns the lines for a program's list: its commands with their aliases, their flags with the
// types of the values, and the exit statuses. Hidden commands are left out, except deprecated ones. Hidden
// flags are included, because they are old names that still work.
func Commands(root *cobra.Command) []string {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	lines := commands(root)
	for _, s := range []struct {
		status  int
		meaning string
	}{
		{cli.OK, "done"}, {cli.Failed, "failed"}, {cli.Usage, "a wrong command line"}, {cli.Timeout, "not in time"},
		{cli.NoResponders, "nobody answers"}, {cli.Interrupted, "interrupted"},
	} {
		lines = append(lines, fmt.Sprintf("%s: exit status %d: %s", root.Name(), s.status, s.meaning))
	}
	return lines
}

// commands returns the lines of a command and its subcommands.
func commands(c *cobra.Command) []string {
	if c.Hidden && c.Deprecated == "" {
		return nil
	}
	path := c.CommandPath()
	lines := []string{path}
	for _, alias := range c.Aliases {
		lines = append(lines, strings.TrimSuffix(path, c.Name())+alias)
	}
	c.InitDefaultHelpFlag()
	flag := func(f *pflag.Flag) {
		lines = append(lines, fmt.Sprintf("%s --%s %s", path, f.Name, f.Value.Type()))
		if f.Shorthand != "" {
			lines = append(lines, fmt.Sprintf("%s -%s is --%s", path, f.Shorthand, f.Name))
		}
	}
	c.LocalFlags().VisitAll(flag)
	c.InheritedFlags().VisitAll(flag)
	for _, subcommand := range c.Commands() {
		lines = append(lines, commands(subcommand)...)
	}
	return lines
}
