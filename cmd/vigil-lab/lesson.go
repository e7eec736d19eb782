package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/lesson"
	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/cli"
)

const lessonHelp = `Show a textbook heartbeat over TCP, without NATS. If the client has received nothing for
10 s, it sends a PING, and two more 3 s apart. If no answer arrives within another 3 s, it
closes the connection.

Two experiments run at the same time. In one, the server sleeps for 60 s before it
answers, so the client closes the connection. In the other it sleeps for 5 s, so the
connection stays open.

You can also start a server and a client separately. They also work with C programs that
use the same protocol:

  vigil-lab lesson server --sleep 5
  vigil-lab lesson client 127.0.0.1

With --json, standard output has one object a line for each experiment:

  sleep_s          how long the server sleeps before it answers, not multiplied by scale
  scale            value of --scale
  heartbeats       number of PINGs that the client sent
  answers          number of PONGs that it received
  dead             whether the client closed the connection
  dead_after_ms    time from the last received byte until it did; null if it did not
  due_ms           expected value of dead_after_ms
  pauses           how often the client's process got no CPU time, so that it started to
                   send PINGs again
  processed_ms     time in which a second client connected and the server processed its
                   message, while the server slept for the first client
  bytes            sent between the client and the server

Exit status: 0 if both experiments had the expected result, 1 if not, 2 for a wrong
command line, 130 if interrupted.`

func lessonCommand() *cobra.Command {
	var scale float64
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "lesson",
		Short: "Show a textbook heartbeat over TCP, without NATS",
		Long:  lessonHelp,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return runLesson(cmd.Context(), scale, asJSON) },
	}
	registerScale(cmd, &scale)
	registerJSON(cmd, &asJSON)
	cmd.AddCommand(lessonServerCommand(), lessonClientCommand(), keepAliveCommand(), datagramsCommand(), probesCommand())
	return cmd
}

// registerScale adds the flag --scale.
func registerScale(cmd *cobra.Command, scale *float64) {
	cmd.Flags().Float64Var(scale, "scale", 1, "multiply all times by this: with 0.1, ten seconds become one")
}

func checkScale(scale float64) error { return asUsageError(lesson.CheckScale(scale)) }

// runLesson runs both experiments at the same time.
func runLesson(ctx context.Context, scale float64, asJSON bool) error {
	if err := checkScale(scale); err != nil {
		return err
	}
	out, _ := textOutput(asJSON) // discards the text if standard output has JSON
	experiments := []lesson.Experiment{{Sleep: lesson.LongSleep, Scale: scale}, {Sleep: lesson.ShortSleep, Scale: scale}}
	var headings []string
	for _, e := range experiments {
		headings = append(headings, fmt.Sprintf("sleeps %v s", e.Sleep.Seconds()))
	}
	longest := max(experiments[0].Length(), experiments[1].Length())
	fmt.Fprintf(out, "The client sends three PINGs, 3 s apart, after 10 s of silence. One server sleeps for %v s\n"+
		"before it answers, the other for %v s. All times × %v; this takes about %.0f s.\n%s\n",
		experiments[0].Sleep.Seconds(), experiments[1].Sleep.Seconds(), scale, longest.Seconds(), lessonLegend)
	columns := lesson.NewColumns(out, cli.Width(os.Stdout), headings...)
	outcomes, errs := make([]lesson.Outcome, len(experiments)), make([]error, len(experiments))
	var running sync.WaitGroup
	for i, e := range experiments {
		// Ends with the experiment; runLesson waits for it below.
		running.Go(func() {
			e.OnLine = func(l lesson.Line) { columns.WriteLine(i, l) }
			outcomes[i], errs[i] = e.Run(ctx)
		})
	}
	running.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	fmt.Fprintln(out)
	lesson.WriteOutcomes(out, outcomes, cli.Width(os.Stdout))
	if asJSON {
		if err := report.WriteJSON(os.Stdout, outcomes); err != nil {
			return err
		}
	}
	return errors.Join(outcomes[0].Verdict(), outcomes[1].Verdict())
}

func lessonServerCommand() *cobra.Command {
	var server lesson.Server
	var host string
	var port int
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Start only the server of the lesson",
		Long: `Serve the lesson's clients until interrupted. The server answers each PING after the time
of --sleep. If a client has sent nothing for 20 s, the server sends a PING to it. Lines
about the second and later clients begin with the client's number.`,
		Example: "  vigil-lab lesson server --sleep 60",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkScale(server.Scale); err != nil {
				return err
			}
			if server.Sleep < 0 {
				return cli.Usagef("sleep %v: want 0 or more", server.Sleep)
			}
			if port < 0 || port > 65535 {
				return cli.Usagef("port %d: want 0 to 65535", port)
			}
			l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
			if err != nil {
				return fmt.Errorf("%w; choose another port with --port, or 0 for any free one", err)
			}
			cli.OutliveLogReader()
			fmt.Printf("listening on %v\n", l.Addr())
			server.Say = func(client int, text string) {
				if client > 1 {
					text = fmt.Sprintf("[%d] %s", client, text)
				}
				fmt.Println(text)
			}
			return server.Serve(cmd.Context(), l)
		},
	}
	cmd.Flags().Var(&sleepFlag{&server.Sleep}, "sleep", "how long to sleep before a PING is answered, in seconds or as 5s")
	cmd.Flags().IntVar(&port, "port", lesson.DefaultPort, "port to listen on; 0 is any free one")
	cmd.Flags().StringVar(&host, "host", "127.0.0.1", "address to listen on; 0.0.0.0 accepts clients from other machines")
	registerScale(cmd, &server.Scale)
	return cmd
}

// sleepFlag is the value of --sleep: a duration such as 5s, or a number of seconds.
type sleepFlag struct{ d *time.Duration }

// String implements pflag.Value.
func (f *sleepFlag) String() string {
	if f.d == nil {
		return ""
	}
	return f.d.String()
}

// Type implements pflag.Value.
func (f *sleepFlag) Type() string { return "duration" }

// Set implements pflag.Value.
func (f *sleepFlag) Set(s string) error {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		*f.d = time.Duration(n) * time.Second
		return nil
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		return fmt.Errorf("want seconds, or a duration such as 1m30s")
	}
	*f.d = d
	return nil
}

func lessonClientCommand() *cobra.Command {
	var client lesson.Client
	var port int
	var send []int
	cmd := &cobra.Command{
		Use:   "client HOST",
		Short: "Start only the client of the lesson",
		Long: `Connect to the lesson's server, and send it PINGs until it does not answer.

Exit status: 1 if the server did not answer, closed the connection or uses another
protocol, 2 for a wrong command line, 130 if interrupted.`,
		Example: "  vigil-lab lesson client 127.0.0.1 --scale 0.1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkScale(client.Scale); err != nil {
				return err
			}
			if port < 1 || port > 65535 {
				return cli.Usagef("port %d: want 1 to 65535", port)
			}
			for _, t := range send {
				if lesson.Type(t) != lesson.Type1 && lesson.Type(t) != lesson.Type2 {
					return cli.Usagef("send %d: want %d or %d", t, int(lesson.Type1), int(lesson.Type2))
				}
				client.Send = append(client.Send, lesson.Type(t))
			}
			host, err := hostOf(args[0])
			if err != nil {
				return err
			}
			client.Say = func(text string) { fmt.Println(text) }
			err = client.Run(cmd.Context(), net.JoinHostPort(host, strconv.Itoa(port)))
			if _, dead := errors.AsType[*lesson.DeadError](err); dead || errors.Is(err, lesson.ErrClosed) {
				return &cli.StatusError{Status: cli.Failed} // the client has printed the reason
			}
			return err
		},
	}
	cmd.Flags().IntVar(&port, "port", lesson.DefaultPort, "the server's port")
	cmd.Flags().IntSliceVar(&send, "send", nil, "messages to send first: 11 for TYPE1, 21 for TYPE2")
	registerScale(cmd, &client.Scale)
	return cmd
}

// hostOf returns the host in an argument: a name or an IP address. An IPv6 address may have brackets.
func hostOf(arg string) (string, error) {
	host := arg
	if inner, ok := strings.CutPrefix(arg, "["); ok && strings.HasSuffix(inner, "]") {
		host = strings.TrimSuffix(inner, "]")
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return host, nil
	}
	if arg == "" || strings.ContainsAny(arg, ":[] /") {
		return "", cli.Usagef("host %q: want a name or an address; set the port with --port", arg)
	}
	return arg, nil
}

// lessonLegend explains the lines of the experiments.
const lessonLegend = `"second" is another client. It sends an ordinary message, MSG_TYPE1, while the server sleeps.
"heartbeats" counts the unanswered PINGs. Vigil's default is quicker: it detects a dead server within 2 s.
`
