package doctorcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/connect"
	"vigil/cmd/vigil/internal/output"
	"vigil/internal/base/wait"
	"vigil/internal/cli"
	"vigil/internal/doctor"
	"vigil/internal/protocol/subject"
)

// doctorFlags are the flags of vigil doctor.
type doctorFlags struct {
	connect.Flags
	monitor  []string
	account  string
	probe    bool
	watch    bool
	interval time.Duration
	timeout  time.Duration
}

// Doctor returns the command vigil doctor.
func Doctor() *cobra.Command {
	var f doctorFlags
	cmd := &cobra.Command{
		Use:   "doctor [SUBJECT]",
		Short: "Find out why a subscriber to SUBJECT receives nothing",
		Long: `Find out why a subscriber to SUBJECT receives nothing. The report has the worst
finding first, and lists

  - servers that have restarted, do not answer, or are missing from the cluster;
  - the subscribers, with the state of their connections: stale (it does not answer),
    stuck (it reads nothing), slow, quiet (nothing is known), alive;
  - clients that disconnected in the last hour and have not reconnected;
  - subscriptions to a similar subject, or in another account;
  - permissions that forbid the subject, for a user or on a route;
  - routes, gateways and leaf connections that are down;
  - imports and mappings that pass the messages on;
  - streams that store or copy the messages, or are full;
  - consumers that do not deliver.

Without SUBJECT, it checks all clients, streams and consumers, as the page of --serve does.

Which clients the command sees depends on how you run it:

  as an ordinary user              the clients of that user's account
  as a user of the system account  all clients of all servers
  with --monitor URL[,URL]         all clients of the servers with these monitoring
                                   URLs; the command connects as a client only if you
                                   also name a server or a user

The result is OK only if each request got a complete answer, and no known server is missing.
As an ordinary user, name all servers in --server: the cluster announces no stopped one.
The last lines of the report list what the command could not ask for with your login.

An ordinary user cannot read the permissions of routes. So the command logs in at each
server, and traces a message. The last lines also list the servers without a trace.
Traces need nats-server 2.11, a SUBJECT without wildcards, and permission to publish
to SUBJECT and to the inboxes. Pass the URLs of leaf nodes and hubs, too.

The command takes a second or two, and about 3 s if a server is dead. Subscribers to
SUBJECT receive no message from it, except with --probe.

The exit status is that of a Nagios plugin: 0 no problem, 1 warning, 2 critical, 3 the
command could not see enough, or its flags, files or login are wrong.`,
		Example: `  vigil doctor --monitor http://n1:8222
  vigil doctor orders.new
  vigil doctor orders.new --creds system.creds
  vigil doctor orders.new --monitor http://n1:8222,http://n2:8222,http://n3:8222
  vigil doctor orders.new --watch`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.checkSubject(args); err != nil {
				return err
			}
			return f.run(cmd.Context(), strings.Join(args, ""))
		},
	}
	cli.SetUsageStatus(cmd, output.StatusUnknown)
	f.register(cmd)
	f.registerServe(cmd)
	return cmd
}

// register adds the flags to cmd, except --serve.
func (f *doctorFlags) register(cmd *cobra.Command) {
	f.Register(cmd)
	f.RegisterJSON(cmd)
	flags := cmd.Flags()
	_ = flags.MarkHidden("connection-name") // f.run rejects this flag
	flags.StringSliceVar(&f.monitor, "monitor", nil, "monitoring `URL` of a server, such as http://host:8222, or several separated by commas")
	flags.StringVar(&f.account, "account", "", "`account` in which the messages are published (default the user's account, or all)")
	flags.BoolVar(&f.probe, "probe", false, "publish a test message to SUBJECT; all its subscribers receive it")
	flags.BoolVar(&f.watch, "watch", false, "repeat the report until interrupted")
	flags.VarP(cli.Time(&f.interval, 2*time.Second), "interval", "i", "time between reports with --watch")
	flags.Var(cli.Time(&f.timeout, 5*time.Second), "timeout", "how long to wait for an answer of the servers. A series of NATS requests may take four times as long, and a server without any sign of life gets 40% of it")
}

// firstInterval is the time between the first two snapshots. A client whose queue does not shrink in
// that time is stuck. With --probe, the doctor also waits this long for replies to its message.
const firstInterval = time.Second

// probeText is the payload of the message that --probe publishes.
const probeText = "Test message of vigil doctor --probe. Please ignore it."

// checkSubject checks the command's argument, if there is one. An empty one is an error, because it may be an unset variable.
func (f *doctorFlags) checkSubject(args []string) error {
	if len(args) == 0 {
		if f.probe || f.account != "" {
			return cli.Usagef("--probe and --account need a SUBJECT")
		}
		return nil
	}
	check := subject.CheckPattern
	if f.probe {
		check = subject.Check // no message can be published to a subject with wildcards
	}
	if err := check(args[0]); err != nil {
		return &cli.UsageError{Err: err}
	}
	return nil
}

// diagnose returns the report for subj, or the findings of the web page for "".
func (f *doctorFlags) diagnose(subj string, current, previous *doctor.Snapshot) doctor.Report {
	if subj == "" {
		return doctor.NewSurvey(current, previous).Report()
	}
	return doctor.Diagnose(subj, f.account, current, previous)
}

// run takes two snapshots of the servers, compares them and prints the report. With --watch, it
// continues until ctx is done.
func (f *doctorFlags) run(ctx context.Context, subj string) error {
	if f.Name != "" {
		return cli.Usagef("--connection-name cannot be used here: the doctor recognizes its own connection by the name %q", doctor.Name)
	}
	if f.interval <= 0 || f.timeout <= 0 {
		return cli.Usagef("--interval %v, --timeout %v: want more than 0", f.interval, f.timeout)
	}
	src, err := f.connectSources(ctx, subj)
	if err != nil {
		return err
	}
	defer src.close()
	previous, err := src.takeSnapshot(ctx)
	if err != nil {
		return doctorError(ctx, err)
	}
	src.keepGoing = f.watch // set only now: if no server answers the first time, the command ends
	var probe *doctor.Probe
	interval := firstInterval - time.Since(previous.At) // the wait for a dead server is a part of it
	if f.probe {
		f.PrintNote(time.Now(), "--probe publishes a message to "+subj+"; all its subscribers receive it")
		probe, interval = src.probe(ctx), firstInterval
	}
	// A report compares two snapshots. If no server listed its clients, one about a subject has nothing to
	// compare, so it uses the first snapshot for both.
	for ; ; interval = f.interval {
		current := previous
		if len(previous.Servers) > 0 || f.watch || subj == "" {
			if err := wait.For(ctx, interval); err != nil {
				return err
			}
			if current, err = src.takeSnapshot(ctx); err != nil {
				return doctorError(ctx, err)
			}
		}
		current.Probe = probe
		report := f.diagnose(subj, current, previous)
		if err := f.print(&report); err != nil {
			return doctorError(ctx, err)
		}
		if !f.watch {
			// Report.Status is the exit status. doctor.Note is 0: no problem was found.
			if report.Status != doctor.Note {
				return &cli.StatusError{Status: int(report.Status)}
			}
			return nil
		}
		previous = current
		src.retrySilent()
	}
}

// doctorError gives err the exit status 3, which means "unknown" for Nagios. A cli.UsageError has this
// status already. If the user interrupted the command, doctorError returns the error of ctx instead.
func doctorError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if _, isUsageError := errors.AsType[*cli.UsageError](err); isUsageError {
		return err
	}
	return &cli.StatusError{Status: output.StatusUnknown, Err: err}
}

// print prints a report. With --watch on a terminal, it replaces the previous one.
func (f *doctorFlags) print(r *doctor.Report) error {
	if f.JSON {
		text, err := json.Marshal(r)
		if err != nil {
			return fmt.Errorf("write the report: %w", err)
		}
		return output.PrintLine(cli.Visible(string(text))) // also in a pipe, which often ends in a terminal; the values stay the same
	}
	text := cli.Visible(strings.TrimSuffix(r.Text(), "\n"))
	switch {
	case f.watch && cli.Terminal(os.Stdout):
		text = output.ClearScreen + cli.Fit(os.Stdout, text)
	case f.watch:
		text += "\n"
	}
	return output.PrintLine(text)
}
