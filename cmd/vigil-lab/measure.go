package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/cli"
	"vigil/internal/lab/fault"
)

// measurement is the work of a command such as vigil-lab idle: it measures once and writes the results. R is the type
// of the results.
type measurement[R any] struct {
	about     string        // what happens, in one or two sentences for the user
	length    time.Duration // about how long it takes
	run       func(context.Context) (R, error)
	writeJSON func(R) error      // writes the results as JSON
	writeText func(io.Writer, R) // writes the results for people
	save      func(R) error      // writes the results to files; may be nil
	verdict   func(R) error      // returns an error if the results are not as expected; may be nil
}

// measure measures and writes the results, in this process.
func (m measurement[R]) measure(ctx context.Context, asJSON bool) error {
	out, live := textOutput(asJSON)
	report.WriteText(out, fmt.Sprintf("%s This takes about %.0f s.", m.about, m.length.Seconds()), textWidth, "")
	fmt.Fprintln(out)
	stop := showTime(out, live, m.length)
	results, err := m.run(ctx)
	stop()
	if err != nil {
		return err
	}
	if asJSON {
		if err := m.writeJSON(results); err != nil {
			return err
		}
	}
	m.writeText(out, results)
	if m.save != nil {
		if err := m.save(results); err != nil {
			return err
		}
	}
	if m.verdict == nil {
		return nil
	}
	return m.verdict(results)
}

// textWidth is the width of a paragraph, in characters.
const textWidth = 80

// textOutput returns the writer for text. This is standard output or, if standard output has JSON, a writer that
// discards the text. live reports whether the writer is a terminal, which can show progress. textOutput also turns
// colours on or off, as setColours does.
func textOutput(asJSON bool) (out io.Writer, live bool) {
	setColours()
	if asJSON {
		return io.Discard, false
	}
	return os.Stdout, cli.Terminal(os.Stdout)
}

// measurementCommand returns a command for a measurement in which each process has its own network namespace. The command
// calls prepare after its flags were parsed. prepare returns the measurement, or an error if a flag is invalid.
func measurementCommand[R any](use, short, long string, prepare func() (measurement[R], error)) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := prepare()
			if err != nil {
				return err
			}
			return runIsolated(func() error {
				if err := fault.IsolationError(); err != nil {
					return fmt.Errorf("this command runs each process in its own network namespace: %w", err)
				}
				return m.measure(cmd.Context(), asJSON)
			})
		},
	}
	registerJSON(cmd, &asJSON)
	return cmd
}

// writeJSONLines writes results as JSON, one object a line.
func writeJSONLines[T any](all []T) error { return report.WriteJSON(os.Stdout, all) }

// registerJSON adds the flag --json.
func registerJSON(cmd *cobra.Command, asJSON *bool) {
	cmd.Flags().BoolVar(asJSON, "json", false, "print one JSON object a line and nothing else on standard output")
}

// maxWindow is the longest time for a measurement.
const maxWindow = time.Hour

// checkWindow returns an error if d is not a valid value for the flag with this name.
func checkWindow(name string, d time.Duration) error {
	if d < 0 || d > maxWindow {
		return cli.Usagef("%s %v: want up to %v", name, d, maxWindow)
	}
	return nil
}

// asUsageError marks an error as one in the command line, which has its own exit status.
func asUsageError(err error) error {
	if err == nil {
		return nil
	}
	return cli.Usagef("%w", err)
}

// writeDefinition writes one entry of a list for the help: the name, and the text about it in a second column. column
// is the width of the first.
func writeDefinition(b *strings.Builder, column int, name, about string) {
	for line := range strings.Lines(text.WrapSoft(about, textWidth-3-column)) {
		fmt.Fprintf(b, "  %-*s %s\n", column, name, strings.TrimSpace(line))
		name = ""
	}
}
