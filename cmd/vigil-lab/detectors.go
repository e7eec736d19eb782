package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/detectorsim"
	"vigil/internal/cli"
)

const detectorsHelp = `Simulate failure detectors in models of networks, and measure how soon they detect a dead
peer, how often they raise a false alarm, and how many bytes they send. The simulation uses
virtual time and no real network. The same --seed gives the same results.

%s
With --json, standard output has one object a line for each model and detector:

  model, detector
  td_ms             detection time in milliseconds: min, mean, p99, max
  mistakes_per_30d  number of false alarms in 30 days
  mistake_ms        average duration of a false alarm; null if there was none
  accuracy          share of the time without a false alarm
  bytes_per_s       network traffic of probes and answers
  simulated_days    time in which the peer was alive

With --svg, the detectors are also compared in a chart. There, all send heartbeats at the
same rate, and each is tried with several timeouts. The chart has six models, or those of
--model.

Exit status: 0 if everything was measured, 1 if not, 2 for a wrong command line, 130 if
interrupted.`

// detectorsFlags are the flags of vigil-lab detectors.
type detectorsFlags struct {
	json              bool
	svg               string // path of the file
	models, detectors []string
	days              float64 // simulated time in which the peer is alive
	kills             int     // how often the peer dies, to measure detection times
	seed              uint64
}

func detectorsCommand() *cobra.Command {
	var f detectorsFlags
	return f.command()
}

// command returns vigil-lab detectors. Its flags set f.
func (f *detectorsFlags) command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "detectors",
		Short: "Compare failure detectors in simulated networks",
		Long:  fmt.Sprintf(detectorsHelp, modelHelp()),
		Args:  cobra.NoArgs,
		RunE:  f.run,
	}
	registerJSON(cmd, &f.json)
	cmd.Flags().StringVar(&f.svg, "svg", "", "also write a chart with false alarms and detection times to this file")
	cmd.Flags().StringSliceVar(&f.models, "model", nil, "only these models, separated by commas")
	cmd.Flags().StringSliceVar(&f.detectors, "detector", nil, "only these detectors, separated by commas")
	cmd.Flags().Float64Var(&f.days, "days", 30, "simulated days in which the peer is alive")
	cmd.Flags().IntVar(&f.kills, "kills", 1000, "how often the peer dies")
	cmd.Flags().Uint64Var(&f.seed, "seed", 1, "seed of the random numbers: the same seed gives the same results")
	return cmd
}

// modelHelp lists the models and the detectors, for the help.
func modelHelp() string {
	var b strings.Builder
	b.WriteString("Models:\n\n")
	for _, m := range detectorsim.Models() {
		writeDefinition(&b, 18, m.Name, m.About)
	}
	b.WriteString("\nDetectors:\n\n")
	for _, d := range detectorsim.Detectors() {
		writeDefinition(&b, 18, d.Name, d.About)
	}
	return b.String()
}

// Limits of a run.
const (
	maxDays  = 3650
	maxKills = 100_000
)

// simulation describes which models and detectors to simulate, and for how long.
type simulation struct {
	models    []detectorsim.Model
	detectors []detectorsim.Detector
	panels    []detectorsim.Model // the models in the chart of --svg
	length    detectorsim.Length
}

// toSimulation returns the simulation for the flags, or an error.
func (f *detectorsFlags) toSimulation(cmd *cobra.Command) (simulation, error) {
	var s simulation
	if !(f.days > 0 && f.days <= maxDays) { // written this way, it also rejects NaN
		return s, cli.Usagef("days %v: want more than 0, up to %d", f.days, maxDays)
	}
	if f.kills < 1 || f.kills > maxKills {
		return s, cli.Usagef("kills %d: want 1 to %d", f.kills, maxKills)
	}
	s.length = detectorsim.Length{Days: f.days, Kills: f.kills, Seed: f.seed}
	s.models, s.detectors, s.panels = detectorsim.Models(), detectorsim.Detectors(), detectorsim.Panels()
	var err error
	if cmd.Flags().Changed("model") {
		s.models, err = findByName("model", f.models, detectorsim.Models(), func(m detectorsim.Model) string { return m.Name })
		s.panels = s.models
	}
	if err == nil && cmd.Flags().Changed("detector") {
		s.detectors, err = findByName("detector", f.detectors, detectorsim.Detectors(), func(d detectorsim.Detector) string { return d.Name })
	}
	return s, err
}

// findByName returns the elements of all with these names, in the order of names. The elements are models or detectors,
// and name returns the name of one. The error names the flag, "model" or "detector".
func findByName[T any](flag string, names []string, all []T, name func(T) string) (found []T, err error) {
	var known []string
	for _, x := range all {
		known = append(known, name(x))
	}
	if len(names) == 0 {
		names = []string{""} // for an empty flag: the loop below rejects this name
	}
	for _, n := range names {
		k := slices.Index(known, n)
		if k < 0 {
			return nil, cli.Usagef("unknown %s %q: want %s", flag, n, strings.Join(known, ", "))
		}
		found = append(found, all[k])
	}
	return found, nil
}

func (f *detectorsFlags) run(cmd *cobra.Command, _ []string) error {
	s, err := f.toSimulation(cmd)
	if err != nil {
		return err
	}
	if err := checkFiles(f.svg); err != nil {
		return err
	}
	setColours()
	// The simulation runs the cells for the table first, then those for the chart.
	cells := detectorsim.Cells(s.models, s.detectors)
	if f.svg != "" {
		cells = append(cells, detectorsim.FrontierCells(s.panels)...)
	}
	show, stop := showCells(os.Stderr, cli.Terminal(os.Stderr), len(cells))
	results, err := detectorsim.Run(cmd.Context(), cells, s.length, show)
	stop()
	if err != nil {
		return err
	}
	tableCells := len(s.models) * len(s.detectors)
	return errors.Join(f.show(os.Stdout, results[:tableCells], s.length),
		writeFile(f.svg, func(w io.Writer) error {
			return detectorsim.WriteSVG(w, detectorsim.Frontiers(s.panels, results[tableCells:]), s.length)
		}))
}

// show writes the results as JSON or as a table.
func (f *detectorsFlags) show(out io.Writer, results []detectorsim.Result, length detectorsim.Length) error {
	if f.json {
		return detectorsim.WriteJSON(out, results)
	}
	detectorsim.WriteTable(out, results)
	detectorsim.WriteNotes(out, length)
	return nil
}
