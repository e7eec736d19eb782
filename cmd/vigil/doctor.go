package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/internal/cli"
	"vigil/internal/doctor"
	"vigil/internal/subject"
	"vigil/publisher"
	"vigil/subscriber"
)

// doctorFlags are the flags of vigil doctor.
type doctorFlags struct {
	clientFlags
	monitor  []string
	account  string
	probe    bool
	watch    bool
	interval time.Duration
	timeout  time.Duration
}

func doctorCommand() *cobra.Command {
	var f doctorFlags
	cmd := &cobra.Command{
		Use:   "doctor SUBJECT",
		Short: "Find out why a subscriber to SUBJECT receives nothing",
		Long: `Find out why a subscriber to SUBJECT receives nothing. The report has the worst
finding first, and lists

  - the subscribers, with the state of their connections: deaf (it does not answer),
    stuck (it reads nothing), slow, quiet (nothing is known), alive;
  - clients that disconnected in the last hour and have not reconnected;
  - subscriptions to a similar subject, or in another account;
  - permissions that forbid the subject;
  - streams that store the messages.

Which clients the command sees depends on how you run it:

  as an ordinary user              the clients of that user's account
  as a user of the system account  all clients of all servers
  with --monitor URL[,URL]         all clients of the servers with these monitoring
                                   URLs; the command connects as a client only if you
                                   also name a server or a user

The last lines of the report list what the command could not see.

The command takes a second or two. It publishes nothing, except with --probe.

The exit status is that of a Nagios plugin: 0 no problem, 1 warning, 2 critical, 3 the
command could not see enough.`,
		Example: `  vigil doctor orders.new
  vigil doctor orders.new --creds system.creds
  vigil doctor orders.new --monitor http://n1:8222,http://n2:8222,http://n3:8222
  vigil doctor orders.new --watch`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd.Context(), args[0]) },
	}
	cli.SetUsageStatus(cmd, statusUnknown)
	f.register(cmd)
	f.registerJSON(cmd)
	flags := cmd.Flags()
	_ = flags.MarkHidden("connection-name") // f.run rejects this flag
	flags.StringSliceVar(&f.monitor, "monitor", nil, "monitoring `URL` of a server, such as http://host:8222, or several separated by commas")
	flags.StringVar(&f.account, "account", "", "`account` in which the messages are published (default the user's account, or all)")
	flags.BoolVar(&f.probe, "probe", false, "publish a test message to SUBJECT; all its subscribers receive it")
	flags.BoolVar(&f.watch, "watch", false, "repeat the report until interrupted")
	flags.VarP(cli.Time(&f.interval, 2*time.Second), "interval", "i", "time between reports with --watch")
	flags.Var(cli.Time(&f.timeout, 5*time.Second), "timeout", "timeout for the answers of the servers")
	f.registerServe(cmd)
	return cmd
}

// firstInterval is the time between the first two snapshots. A client whose queue does not shrink in
// that time is stuck. With --probe, the doctor also waits this long for replies to its message.
const firstInterval = time.Second

// probeText is the payload of the message that --probe publishes.
const probeText = "Test message of vigil doctor --probe. Please ignore it."

// run takes two snapshots of the servers, compares them and prints the report. With --watch, it
// continues until ctx is done.
func (f *doctorFlags) run(ctx context.Context, subj string) error {
	check := subject.CheckPattern
	if f.probe {
		check = subject.Check // no message can be published to a subject with wildcards
	}
	if err := check(subj); err != nil {
		return &cli.UsageError{Err: err}
	}
	if f.name != "" {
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
	if f.probe {
		f.printNote(time.Now(), "--probe publishes a message to "+subj+"; all its subscribers receive it")
		probe = src.probe(ctx)
	}
	// A report compares two snapshots. If no server listed its clients, there is nothing to compare, so the
	// first snapshot is used for both.
	for wait := firstInterval; ; wait = f.interval {
		current := previous
		if len(previous.Servers) > 0 || f.watch {
			if err := sleep(ctx, wait); err != nil {
				return err
			}
			if current, err = src.takeSnapshot(ctx); err != nil {
				return doctorError(ctx, err)
			}
		}
		current.Probe = probe
		report := doctor.Diagnose(subj, f.account, current, previous)
		if err := f.print(&report); err != nil {
			return err
		}
		if !f.watch {
			// Report.Status is the exit status. doctor.Note is 0: no problem was found.
			if report.Status != doctor.Note {
				return &cli.StatusError{Status: int(report.Status)}
			}
			return nil
		}
		previous = current
	}
}

// sleep waits for d. It returns the error of ctx if ctx is done first.
func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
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
	return &cli.StatusError{Status: statusUnknown, Err: err}
}

// print prints a report. With --watch on a terminal, it replaces the previous one.
func (f *doctorFlags) print(r *doctor.Report) error {
	if f.json {
		text, err := json.Marshal(r)
		if err != nil {
			return fmt.Errorf("write the report: %w", err)
		}
		return printLine(string(text))
	}
	text := strings.TrimSuffix(r.Text(), "\n")
	switch {
	case f.watch && cli.Terminal(os.Stdout):
		text = clearScreen + cli.Fit(os.Stdout, text)
	case f.watch:
		text += "\n"
	}
	return printLine(text)
}

// sources has everything from which the doctor takes its snapshots: a connection to a server, the
// monitoring URLs of --monitor, or both.
type sources struct {
	flags     *doctorFlags
	subject   string               // the subject to diagnose; "" with --serve, which shows all subjects
	http      *http.Client         // for the monitoring URLs
	pub       *publisher.Publisher // the connection; nil if only the monitoring is used
	refusal   string               // the server's error for a subscription to subject, "" if it is allowed
	keepGoing bool                 // if no server answers, takeSnapshot returns a snapshot that contains the errors
}

// connectSources connects to a server. With --monitor, it connects only if the flags also have a server,
// a context, a login or --probe.
func (f *doctorFlags) connectSources(ctx context.Context, subj string) (*sources, error) {
	src := &sources{flags: f, subject: subj, http: &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment}}}
	wantsConnection := f.URL != "" || f.context != "" || f.hasLogin() || f.probe
	if len(f.monitor) > 0 && !wantsConnection {
		s := f.settings.withFallback(environment()) // for the certificates; no context is used
		if err := s.resolve(); err != nil {
			return nil, doctorError(ctx, err)
		}
		tlsConfig, err := s.tlsConfig()
		src.http.Transport.(*http.Transport).TLSClientConfig = tlsConfig
		return src, err
	}
	conn, err := f.connector()
	if err != nil {
		return nil, doctorError(ctx, err)
	}
	src.http.Transport.(*http.Transport).TLSClientConfig = conn.tls.Clone()
	// With this name, snapshots leave out the doctor's own connections. Events are not printed, because the
	// report shows a lost connection.
	conn.name, conn.onEvent = doctor.Name, nil
	connectCtx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	if subj != "" {
		src.refusal, err = subscribeRefusal(connectCtx, conn, subj)
	}
	if err == nil {
		src.pub, err = conn.publisher(connectCtx, doctor.Name)
	}
	_, isUsageError := errors.AsType[*cli.UsageError](err)
	interrupted := ctx.Err() != nil
	if err == nil || isUsageError || interrupted {
		return src, err
	}
	// Every other error is critical: if the doctor cannot connect, subscribers probably cannot, either.
	return nil, &cli.StatusError{Status: statusCritical, Err: err}
}

// subscribeRefusal checks whether the user may subscribe to subj: it subscribes, and unsubscribes at
// once. It returns the text of the server's permission error, or "" if the subscription is allowed.
func subscribeRefusal(ctx context.Context, conn connector, subj string) (string, error) {
	sub, err := conn.subscriber(ctx, doctor.Name)
	if err != nil {
		return "", err
	}
	defer sub.Close()
	s, err := sub.Subscribe(subj)
	if err != nil {
		return "", err
	}
	err = sub.Flush(ctx)
	if refused, ok := errors.AsType[*subscriber.PermissionError](err); ok {
		return refused.Err.Text, nil
	}
	s.Unsubscribe()
	return "", errors.Join(err, sub.Flush(ctx))
}

func (src *sources) close() {
	src.http.CloseIdleConnections()
	if src.pub != nil {
		_ = src.pub.Close() // nothing is unsent
	}
}

// takeSnapshot queries the servers: over HTTP with --monitor, otherwise with NATS requests.
func (src *sources) takeSnapshot(ctx context.Context) (*doctor.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, src.flags.timeout)
	defer cancel()
	var snapshot *doctor.Snapshot
	useHTTP := len(src.flags.monitor) > 0
	switch lost := src.connectionLoss(); {
	case !useHTTP && lost != "" && src.subject == "":
		return nil, errors.New(lost) // with --serve: the page shows this error
	case !useHTTP && lost != "":
		return &doctor.Snapshot{At: time.Now(), Refused: src.refusal, ConnectionLoss: lost}, nil // requests would get no answer
	case !useHTTP:
		snapshot = doctor.QueryNATS(ctx, src.ask, src.subject)
	default:
		var err error
		snapshot, err = doctor.QueryMonitoring(ctx, src.http, src.flags.monitor)
		switch {
		case err != nil && src.keepGoing:
			snapshot = &doctor.Snapshot{At: time.Now(), Unreachable: strings.Split(err.Error(), "\n")}
		case err != nil:
			return nil, err
		case src.pub != nil: // add what only a connection can find out
			snapshot.SetUser(doctor.CurrentUser(ctx, src.ask))
			snapshot.AskStreams(ctx, src.ask, src.subject)
		}
	}
	snapshot.Refused, snapshot.ConnectionLoss = src.refusal, src.connectionLoss()
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		if text, err := os.ReadFile(table); err == nil { // exists only on Linux
			snapshot.Sockets(string(text))
		}
	}
	return snapshot, nil
}

// connectionLoss describes why the connection was lost. It returns "" if the doctor is connected, or
// uses only the monitoring.
func (src *sources) connectionLoss() string {
	if src.pub == nil {
		return ""
	}
	s := src.pub.Status()
	if s.State != publisher.StateReconnecting || s.Loss == nil {
		return ""
	}
	return fmt.Sprintf("lost the connection to %s: %v", s.Server, s.Loss)
}

// nextAnswerTimeout is the minimum time that ask waits for the answer of another server. On a slow
// network, ask waits longer: three times as long as the latest answer took.
const nextAnswerTimeout = 250 * time.Millisecond

// ask sends a request and returns all answers. It implements doctor.Ask. Requests with PING in their
// subject go to all servers of a cluster. Their number is unknown, so ask stops when no other answer
// arrives in time.
func (src *sources) ask(ctx context.Context, subj, data string) (answers [][]byte) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := time.Now()
	var timer *time.Timer // ends the loop; nil until the first answer
	for reply, err := range src.pub.Replies(ctx, &publisher.Msg{Subject: subj, Data: []byte(data)}) {
		if err != nil {
			break
		}
		answers = append(answers, reply.Data)
		if !strings.Contains(subj, ".PING.") {
			break // only one server answers
		}
		if timer == nil {
			timer = time.AfterFunc(max(nextAnswerTimeout, 3*time.Since(start)), cancel)
			defer timer.Stop()
		} else {
			timer.Reset(max(nextAnswerTimeout, 3*time.Since(start)))
		}
	}
	return answers
}

// probe publishes the message of --probe and counts the replies that arrive within firstInterval. If a
// stream stores the message, the stream replies with an acknowledgement, which does not count.
func (src *sources) probe(ctx context.Context) *doctor.Probe {
	ctx, cancel := context.WithTimeout(ctx, firstInterval)
	defer cancel()
	var p doctor.Probe
	for reply, err := range src.pub.Replies(ctx, &publisher.Msg{Subject: src.subject, Data: []byte(probeText)}) {
		var stored struct { // the acknowledgement of a stream
			Stream string `json:"stream"`
			Seq    uint64 `json:"seq"`
		}
		switch {
		case errors.Is(err, publisher.ErrNoResponders):
			p.Nobody = true
		case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // the normal end of the loop
		case err != nil:
			p.Error = cli.Text(err)
		case json.Unmarshal(reply.Data, &stored) == nil && stored.Stream != "" && stored.Seq > 0:
			p.Stream = stored.Stream
		default:
			p.Replies++
		}
	}
	return &p
}
