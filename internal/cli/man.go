package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ManCommand returns a command that prints the program's manual page.
func ManCommand(root *cobra.Command) *cobra.Command {
	name := root.Name()
	return &cobra.Command{
		Use:     "man",
		Short:   "Write the manual page to standard output",
		Example: fmt.Sprintf("  %[1]s man > /usr/local/share/man/man1/%[1]s.1\n  %[1]s man | man -l -", name),
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return WriteMan(cmd.OutOrStdout(), root) },
	}
}

// WriteMan writes a manual page for a program and all its commands, in roff with the macros of
// man(7).
func WriteMan(w io.Writer, root *cobra.Command) error {
	m := &man{}
	m.macro("TH", strings.ToUpper(root.Name()), "1")
	m.macro("SH", "NAME")
	m.text(root.Name() + " - " + root.Short)
	m.macro("SH", "SYNOPSIS")
	m.macro("B", root.Name())
	m.text("COMMAND [FLAG]... [ARGUMENT]...")
	if root.Long != "" {
		m.macro("SH", "DESCRIPTION")
		m.paragraphs(root.Long)
	}
	m.macro("SH", "COMMANDS")
	m.commands(root)
	_, err := io.WriteString(w, m.String())
	return err
}

// man builds a manual page in roff. A line that begins with a dot is a request (a command to roff), such
// as ".SH NAME" for a heading. Other lines are text.
type man struct{ strings.Builder }

// commands writes all runnable commands below cmd.
func (m *man) commands(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		if c.Hidden || !c.IsAvailableCommand() || c.Name() == "help" {
			continue
		}
		if c.Runnable() {
			m.command(c)
		}
		m.commands(c)
	}
}

// command writes the description, the flags and the examples of one command.
func (m *man) command(c *cobra.Command) {
	m.macro("SS", c.UseLine())
	if c.Long != "" {
		m.paragraphs(c.Long)
	} else {
		m.text(c.Short + ".")
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			m.flag(f)
		}
	})
	if c.Example != "" {
		m.macro("PP")
		m.text("Examples:")
		m.verbatim(c.Example)
	}
}

// flag writes a flag with its argument and its default.
func (m *man) flag(f *pflag.Flag) {
	argument, usage := pflag.UnquoteUsage(f)
	name := "--" + f.Name
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if argument != "" {
		name += " " + argument
	}
	m.macro("TP")
	m.macro("B", name)
	switch f.DefValue {
	case "", "false", "0", "0s", "[]": // zero values are not shown
	default:
		usage += " (default " + f.DefValue + ")"
	}
	m.text(usage)
}

// paragraphs writes text in which empty lines separate paragraphs. Indented paragraphs keep their
// line breaks.
func (m *man) paragraphs(text string) {
	for i, p := range strings.Split(strings.TrimSpace(text), "\n\n") {
		if i > 0 {
			m.macro("PP")
		}
		if strings.HasPrefix(p, " ") {
			m.verbatim(p)
		} else {
			m.text(p)
		}
	}
}

// verbatim writes text that keeps its line breaks.
func (m *man) verbatim(text string) {
	m.macro("nf")
	m.text(text)
	m.macro("fi")
}

// macro writes a roff request with its arguments.
func (m *man) macro(name string, args ...string) {
	m.WriteString("." + name)
	for _, a := range args {
		fmt.Fprintf(m, ` "%s"`, strings.ReplaceAll(escape(a), `"`, `\(dq`))
	}
	m.WriteByte('\n')
}

// text writes lines of text. It escapes a dot or a quote at the beginning of a line, which would make
// the line a request.
func (m *man) text(text string) {
	for line := range strings.Lines(text) {
		line = escape(strings.TrimRight(line, "\n"))
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			line = `\&` + line
		}
		m.WriteString(line + "\n")
	}
}

// escape escapes backslashes, and hyphens: roff would print a typographic one, which cannot be copied as
// part of a command.
func escape(s string) string {
	return strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(s)
}
