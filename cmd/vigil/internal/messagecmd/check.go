package messagecmd

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/connect"
	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
	"vigil/subscriber"
)

// Check returns the command vigil check.
func Check() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Checks for Nagios and Prometheus",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return cli.Usagef("missing subcommand; use 'vigil check connection'")
		},
	}
	cli.SetUsageStatus(cmd, output.StatusUnknown)
	cmd.AddCommand(checkConnectionCommand())
	return cmd
}

// checkFlags are the flags of vigil check connection.
type checkFlags struct {
	connect.Flags
	connect, rtt, message thresholds // for connecting, a PING, and a message from one connection to another
	timeout               time.Duration
	format                string
	namespace             string // prefix of the Prometheus metrics
	outFile               string
}

// thresholds are the durations from which a step counts as a warning, or as critical. 0 is no threshold.
type thresholds struct{ warn, critical time.Duration }

func checkConnectionCommand() *cobra.Command {
	var f checkFlags
	cmd := &cobra.Command{
		Use:     "connection",
		Aliases: []string{"conn"},
		Short:   "Measure connecting, a PING and a message, and compare with thresholds",
		Long: `Connect to a broker, send a PING, and send a message from one connection to
another. Print how long each step took.

The exit status is that of a Nagios plugin: 0 OK, 1 a time is above its warning
threshold, 2 a time is above its critical threshold or a step failed, 3 the check
could not run. With --format prometheus it is 0 whenever there is a result; the
metrics have the names that the nats tool uses. With --outfile the result goes to
a file, which is replaced atomically, as node_exporter's textfile collector needs
it.`,
		Example: `  vigil check connection --rtt-warn 50ms --rtt-critical 200ms
  vigil check connection --format prometheus --outfile /var/lib/node_exporter/nats.prom`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context()) },
	}
	cli.SetUsageStatus(cmd, output.StatusUnknown)
	f.Register(cmd)
	flags := cmd.Flags()
	for _, step := range []struct {
		thresholds *thresholds
		name, what string
	}{{&f.connect, "connect", "connecting"}, {&f.rtt, "rtt", "the answer to a PING"}, {&f.message, "req", "the message"}} {
		flags.Var(cli.Time(&step.thresholds.warn, 500*time.Millisecond), step.name+"-warn", "warning if "+step.what+" takes this long; 0 is no threshold")
		flags.Var(cli.Time(&step.thresholds.critical, time.Second), step.name+"-critical", "critical if "+step.what+" takes this long; 0 is no threshold")
	}
	flags.Var(cli.Time(&f.timeout, 5*time.Second), "timeout", "timeout for the whole check")
	flags.StringVar(&f.format, "format", "nagios", "output `format`: nagios, prometheus or json")
	flags.StringVar(&f.namespace, "namespace", "nats_server_check", "prefix of the Prometheus metric names")
	flags.StringVar(&f.outFile, "outfile", "", "write the result to this `file`")
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions([]string{"nagios", "prometheus", "json"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// result is the result of a check.
type result struct {
	status  int
	notes   []string // one for each step, with its time or error
	timings []timing
}

// timing is the measured time of one step.
type timing struct {
	name, help string // of the Prometheus metric
	took       time.Duration
	thresholds thresholds
}

// addTiming adds a time and compares it with its thresholds. The note begins with event, such as "PING
// answered".
func (r *result) addTiming(t timing, event string) {
	r.timings = append(r.timings, t)
	status, text := output.StatusOK, fmt.Sprintf("%s in %.1f ms", event, *output.Millis(t.took))
	switch limits := t.thresholds; {
	case limits.critical > 0 && t.took >= limits.critical:
		status, text = output.StatusCritical, fmt.Sprintf("%s, over %v", text, limits.critical)
	case limits.warn > 0 && t.took >= limits.warn:
		status, text = output.StatusWarning, fmt.Sprintf("%s, over %v", text, limits.warn)
	}
	r.addNote(status, text)
}

// addNote adds a note. The worst status of all notes is the status of the result.
func (r *result) addNote(status int, text string) {
	r.status = max(r.status, status)
	r.notes = append(r.notes, strings.ReplaceAll(text, "\n", "; "))
}

// run runs the check, writes the result in the format of --format, and returns the status of the result
// as the exit status.
func (f *checkFlags) run(ctx context.Context) error {
	formats := map[string]func(result) string{
		"nagios":     nagios,
		"prometheus": func(r result) string { return prometheus(r, f.namespace) },
		"json":       resultJSON,
	}
	render, known := formats[f.format]
	switch {
	case !known:
		return cli.Usagef("--format %q: want nagios, prometheus or json", f.format)
	case f.timeout <= 0:
		return cli.Usagef("--timeout %v: want more than 0", f.timeout)
	}
	conn, err := f.Connector()
	if err != nil {
		return &cli.StatusError{Status: output.StatusUnknown, Err: err}
	}
	conn.OnEvent = nil // the result reports errors
	checkCtx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	r, err := f.check(checkCtx, conn)
	if err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := f.write(render(r)); err != nil {
		return &cli.StatusError{Status: output.StatusUnknown, Err: err}
	}
	if r.status != output.StatusOK && f.format != "prometheus" {
		return &cli.StatusError{Status: r.status}
	}
	return nil
}

// check runs the check. It returns an error only for an invalid command line; every other error is
// part of the result.
func (f *checkFlags) check(ctx context.Context, conn connect.Connector) (r result, err error) {
	start := time.Now()
	sub, err := conn.Subscriber(ctx, "vigil check")
	if _, isUsageError := errors.AsType[*cli.UsageError](err); isUsageError {
		return r, err
	}
	if err != nil {
		r.addNote(output.StatusCritical, cli.Text(err))
		return r, nil
	}
	defer sub.Close()
	s := sub.Status()
	r.addTiming(timing{"connect_time", "Time taken to connect, subscriptions confirmed", time.Since(start), f.connect}, "connected to "+s.Server)

	start = time.Now()
	if err := sub.Flush(ctx); err != nil {
		r.addNote(output.StatusCritical, "PING: "+cli.Text(err))
		return r, nil
	}
	r.addTiming(timing{"rtt", "Round-trip time of a PING", time.Since(start), f.rtt}, "PING answered")
	if tcp := sub.Status().TCP; tcp.Known {
		r.timings = append(r.timings, timing{name: "kernel_rtt", help: "Round-trip time that the kernel measures", took: tcp.RTT})
	}

	took, err := timeMessage(ctx, conn, sub, conn.InboxPrefix())
	if err != nil {
		r.addNote(output.StatusCritical, "message from one connection to another: "+cli.Text(err))
		return r, nil
	}
	r.addTiming(timing{"request_time", "Time taken by a message from one connection to another", took, f.message}, "message received")
	return r, nil
}

// timeMessage returns how long a message takes from a new connection to sub. The message has a random
// subject below prefix, such as _INBOX, to which users may normally publish.
func timeMessage(ctx context.Context, conn connect.Connector, sub *subscriber.Subscriber, prefix string) (time.Duration, error) {
	inbox := prefix + "." + rand.Text()
	s, err := sub.Subscribe(inbox)
	if err != nil {
		return 0, err
	}
	if err := sub.Flush(ctx); err != nil {
		return 0, err
	}
	pub, err := conn.Publisher(ctx, "vigil check")
	if err != nil {
		return 0, err
	}
	defer pub.Close()
	start := time.Now()
	if err := pub.Publish(ctx, inbox, nil); err != nil {
		return 0, err
	}
	for _, err := range s.Messages(ctx) { // returns after the first message or error
		return time.Since(start), err
	}
	return 0, subscriber.ErrClosed
}

// nagios formats a result for Nagios: one line, with the times after "|" as
// 'label'=value[unit];[warn];[crit].
func nagios(r result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s", output.StatusNames[r.status], strings.ReplaceAll(strings.Join(r.notes, "; "), "|", "/"))
	for i, t := range r.timings {
		if i == 0 {
			b.WriteString(" |")
		}
		fmt.Fprintf(&b, " %s=%.6fs;%s;%s", t.name, t.took.Seconds(), formatThreshold(t.thresholds.warn), formatThreshold(t.thresholds.critical))
	}
	b.WriteByte('\n')
	return b.String()
}

// formatThreshold returns a threshold in seconds, or "" for no threshold.
func formatThreshold(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return fmt.Sprintf("%.4f", d.Seconds())
}

// prometheus formats a result in Prometheus' text format.
func prometheus(r result, namespace string) string {
	var b strings.Builder
	metric := func(name, help, labels string, value any) {
		name = namespace + "_connections_" + name
		fmt.Fprintf(&b, "# HELP %s %s\n# TYPE %s gauge\n%s{%s} %v\n", name, help, name, name, labels, value)
	}
	for _, t := range r.timings {
		metric(t.name, t.help+", in seconds", `item="Connection"`, t.took.Seconds())
	}
	metric("status_code", "Nagios compatible status code", fmt.Sprintf(`item="Connection",status=%q`, output.StatusNames[r.status]), r.status)
	return b.String()
}

// resultJSON formats a result as one JSON object.
func resultJSON(r result) string {
	v := struct {
		Status string             `json:"status"`
		Code   int                `json:"code"`
		Notes  []string           `json:"notes"`
		Took   map[string]float64 `json:"seconds"`
	}{output.StatusNames[r.status], r.status, r.notes, make(map[string]float64)}
	for _, t := range r.timings {
		v.Took[t.name] = t.took.Seconds()
	}
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // strings and finite numbers can be encoded
	}
	return string(text) + "\n"
}

// write writes a result to standard output, or replaces the file of --outfile.
func (f *checkFlags) write(text string) error {
	if f.outFile == "" {
		_, err := fmt.Print(text)
		return err
	}
	return output.ReplaceFile(f.outFile, []byte(text), 0o644)
}
