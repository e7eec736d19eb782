package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/matrix"
	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/cli"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
)

const matrixHelp = `Try many clients (the contenders) with many faults. In some faults the broker is dead, in
others it only seems to be. For each client and fault, the lab measures how long the client
receives nothing, which messages it misses, and whether it leaves a broker that still works.
The brokers are Vigil's, nats-server, and a cluster of three nats-servers. Each client is a
process in its own network namespace, as if it had its own host. The report lists the
combinations that were left out or skipped, with the reason; with --json, standard error does.

In the faults "congested" and "slow-uplink", the broker works, but its link is too slow: in
the first for the messages to the clients, in the second for the messages from them.

You can add clients: nats.go with your settings, or any NATS program. The lab watches the
program's connections, and measures only its detection. A program that never reconnects
gets the same result.

  vigil-lab matrix --nats-ping-interval 20s --nats-max-pings-out 2
  vigil-lab matrix --exec "my-consumer --server {url}"

To measure how soon the clients of a cluster connect to another server if theirs is gone:

  vigil-lab matrix --broker nats-cluster --fault power-off --repeat 20

With --json, standard output has one object a line for each client, fault, broker,
activity and run. It has the keys of "vigil-lab --json", and these:

  activity          idle, receiving or publishing
  run               number of the run with --repeat, from 1
  dead              whether the client should close the connection
  fault_ms          duration of the fault
  cause_right       whether the client reported the right cause
  false_alarms      number of working connections that the client closed
  closed            number of working connections that the broker closed
  kept              number of working connections that the client reported as stale, but kept
  deaf_reported_ms  total length of the deaf windows: the times in which the client reports
                    that it may have missed messages
  contradicted      messages that were published and received within these windows
  published_lost    messages that the client accepted for publishing and that never arrived
  idle_bytes_per_s  network traffic of the idle connection, if it was counted
  broken            what Vigil's subscriber did not do as documented, or ""

Exit status: 0 if Vigil's subscriber, with its defaults and at two servers (vigil-redundant),
behaved as documented in every case, 1 if not or if a run failed, 2 for a wrong command line,
130 if interrupted. If interrupted, the lab still writes the results so far, and the
report has the number of trials that did not finish.`

// matrixFlags are the flags of vigil-lab matrix.
type matrixFlags struct {
	matrix.Matrix
	activities []string
	json       bool
	// Paths of the files to write; "" writes none.
	csv, html, markdown, svg string
	// Settings of the nats.go client to add; no client is added if pingInterval is 0.
	pingInterval time.Duration
	maxPingsOut  int
}

func matrixCommand() *cobra.Command {
	var f matrixFlags
	cmd := &cobra.Command{
		Use:   "matrix",
		Short: "Try which clients detect which faults",
		Long:  matrixHelp,
		Args:  cobra.NoArgs,
		RunE:  f.run,
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&f.Faults, "fault", nil, "only these faults: "+strings.Join(matrix.FaultNames(), ", "))
	flags.StringSliceVar(&f.Contenders, "contender", nil, "only these contenders: "+strings.Join(lab.ContenderNames(), ", "))
	flags.StringSliceVar(&f.Brokers, "broker", nil, "only these brokers: "+strings.Join(matrix.Brokers(), ", "))
	flags.StringSliceVar(&f.activities, "activity", nil, "only these activities: idle, receiving, publishing")
	flags.IntVar(&f.Repeat, "repeat", 1, "number of runs")
	flags.BoolVar(&f.Quick, "quick", false, "only the most important cases, in less than a minute")
	flags.BoolVar(&f.Full, "full", false, "wait until every client has detected the fault, for up to a quarter of an hour each")
	flags.Var(cli.Time(&f.Watch, 0), "watch", "how long to count false alarms (default 20s; 5s with --quick, 60s with --full)")
	flags.Var(cli.Time(&f.Outage, 0), "outage", "longest time for which a broker is away (default 21s; 5s with --quick)")
	flags.Var(cli.Time(&f.pingInterval, 0), "nats-ping-interval", "add nats.go with this PingInterval")
	flags.IntVar(&f.maxPingsOut, "nats-max-pings-out", 2, "MaxPingsOutstanding of that nats.go")
	flags.StringArrayVar(&f.Programs, "exec", nil, "add your program; {url} is the broker's URL")
	registerJSON(cmd, &f.json)
	flags.StringVar(&f.csv, "csv", "", "write all results to this file as CSV")
	flags.StringVar(&f.html, "html", "", "write an HTML page to this file")
	flags.StringVar(&f.markdown, "markdown", "", "write the tables for an incident review to this file")
	flags.StringVar(&f.svg, "svg", "", "write a picture of one fault to this file")
	return cmd
}

// maxRepeat bounds the number of runs.
const maxRepeat = 1000

// run checks the whole command line before it starts the matrix, which can take long.
func (f *matrixFlags) run(cmd *cobra.Command, _ []string) error {
	for _, a := range f.activities {
		f.Activities = append(f.Activities, matrix.Activity(a))
	}
	switch {
	case f.Quick && f.Full:
		return cli.Usagef("--quick and --full: want only one of them")
	case f.Repeat < 1 || f.Repeat > maxRepeat:
		return cli.Usagef("repeat %d: want 1 to %d", f.Repeat, maxRepeat)
	case f.pingInterval < 0 || f.maxPingsOut < 1:
		return cli.Usagef("--nats-ping-interval %v, --nats-max-pings-out %d: want a time above 0, and 1 or more PINGs", f.pingInterval, f.maxPingsOut)
	}
	if err := errors.Join(checkWindow("watch", f.Watch), checkWindow("outage", f.Outage)); err != nil {
		return err
	}
	// Check the flags before nats.js is installed, which takes time.
	if err := f.Check(); err != nil && !errors.Is(err, matrix.ErrNoNATSJS) {
		return cli.Usagef("%w", err)
	}
	if err := f.checkPrograms(); err != nil {
		return err
	}
	if err := checkFiles(f.csv, f.html, f.markdown, f.svg); err != nil {
		return err
	}
	if err := f.findNATSJS(cmd.Context()); err != nil {
		return err
	}
	if f.pingInterval > 0 { // add nats.go with these settings to the chosen contenders, or to all
		if f.Contenders == nil {
			f.Contenders = slices.DeleteFunc(lab.ContenderNames(), func(name string) bool { return f.NATSJS == "" && matrix.IsNATSJS(name) })
		}
		f.Contenders = append(f.Contenders, lab.NATSName(f.pingInterval, f.maxPingsOut))
	}
	if err := f.Check(); err != nil { // now with nats.js and the added client
		return cli.Usagef("%w", err)
	}
	return runIsolated(func() error { return f.measure(cmd.Context()) })
}

// checkPrograms returns an error if a program of --exec does not exist. It does not check commands that begin with
// shell syntax, such as $HOME/bin/consumer. If a command begins with a variable, such as DEBUG=1 my-consumer,
// checkPrograms puts env in front.
func (f *matrixFlags) checkPrograms() error {
	for i, command := range f.Programs {
		words := strings.Fields(command)
		if len(words) == 0 {
			return cli.Usagef(`--exec: want a command such as "my-consumer --server %s"`, matrix.URLPlaceholder)
		}
		if strings.ContainsAny(words[0], "'\"\\$`~{(<>&|;*?[") {
			continue
		}
		if name, _, found := strings.Cut(words[0], "="); found && !strings.Contains(name, "/") {
			f.Programs[i] = "env " + command
			continue
		}
		if _, err := exec.LookPath(words[0]); err != nil {
			if strings.ContainsRune(words[0], filepath.Separator) {
				return cli.Usagef("--exec %q: %v", command, errors.Unwrap(err))
			}
			return cli.Usagef("--exec %q: there is no program %s; give its path, such as ./%[2]s", command, words[0])
		}
	}
	return nil
}

// findNATSJS finds or installs nats.js, if the matrix has it as a client. Call it before runIsolated: an isolated process
// cannot reach a package registry.
func (f *matrixFlags) findNATSJS(ctx context.Context) (err error) {
	wanted := slices.ContainsFunc(f.Contenders, matrix.IsNATSJS) // named with --contender
	if !wanted && (f.Quick || f.Contenders != nil) {
		return nil // nats.js is not among the clients
	}
	f.NATSJS, err = natsjs.Install(ctx)
	if err != nil && !wanted && errors.Is(err, errors.ErrUnsupported) { // run the matrix without nats.js
		f.Absent = append(f.Absent, fmt.Sprintf("nats.js: %v", err))
		return nil
	}
	return err
}

// measure runs the matrix in this process and writes the results.
func (f *matrixFlags) measure(ctx context.Context) error {
	if err := fault.IsolationError(); err != nil {
		return fmt.Errorf("this command runs each process in its own network namespace: %w", err)
	}
	out, live := textOutput(f.json)
	fmt.Fprintf(out, "This takes about %v.\n", f.Length().Round(time.Second))
	show, stop := showBar(out, live)
	f.OnProgress = func(p matrix.Progress) { show(int64(p.Done), int64(p.All), p.Left, p.What) }
	findings, err := f.Run(ctx)
	stop()
	if errors.Is(err, matrix.ErrProgram) {
		return err // a program of --exec did not work, so there are no results
	}
	if err := f.write(out, findings); err != nil {
		return err
	}
	if err != nil {
		return err
	}
	return findings.Verdict()
}

// write writes the findings in all chosen forms.
func (f *matrixFlags) write(out io.Writer, findings matrix.Findings) error {
	if f.json {
		if err := report.WriteJSON(os.Stdout, findings.Cells); err != nil {
			return err
		}
		for _, s := range findings.LeftOut {
			fmt.Fprintln(os.Stderr, "left out:", s)
		}
		for _, s := range findings.Skipped {
			fmt.Fprintln(os.Stderr, "skipped:", s)
		}
		if warning := findings.Interruption(); warning != "" {
			fmt.Fprintln(os.Stderr, warning)
		}
	}
	matrix.WriteTables(out, findings, cli.Width(os.Stdout))
	now := time.Now()
	return errors.Join(
		writeFile(f.csv, func(w io.Writer) error { return matrix.WriteCSV(w, findings.Cells) }),
		writeFile(f.html, func(w io.Writer) error { return matrix.WriteHTML(w, findings, now) }),
		writeFile(f.markdown, func(w io.Writer) error { return matrix.WriteMarkdown(w, findings, now) }),
		writeFile(f.svg, func(w io.Writer) error { return matrix.WriteSVG(w, findings) }),
	)
}

// contendCommand runs one client, for the commands that measure it.
func contendCommand() *cobra.Command {
	return hiddenCommand(lab.ContendCommand+" CLIENT ADDRESSES [SUBJECT INTERVAL]", "Run a client; prints a line when subscribed, then events on standard error", cobra.RangeArgs(2, 4), func(_ *cobra.Command, args []string) error {
		return lab.Contend(args, os.Stdout, os.Stderr)
	})
}

// vigilProxyCommand runs "vigil proxy" on the host of a client, for the matrix.
func vigilProxyCommand() *cobra.Command {
	return hiddenCommand(lab.VigilProxyCommand+" ADDRESSES", "Run vigil proxy; prints its address, then events on standard error", cobra.ExactArgs(1), func(_ *cobra.Command, args []string) error {
		return lab.RunVigilProxy(args[0], os.Stdout, os.Stderr)
	})
}

// watchCommand watches the connections of a program of --exec, for the matrix.
func watchCommand() *cobra.Command {
	return hiddenCommand(matrix.WatchCommand+" ADDRESS", "Watch this host's connections; prints a line when there is one, then events on standard error", cobra.ExactArgs(1), func(cmd *cobra.Command, args []string) error {
		return matrix.Watch(cmd.Context(), args[0], os.Stdout, os.Stderr)
	})
}
