package main

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/experiments"
	"vigil/internal/cli"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

const incidentHelp = `Simulate that a server's host loses power. The clients receive no FIN and no RST, so
their connections look healthy. Until a client is subscribed at another server, it
misses messages. Later, the host starts again. The lab tries Vigil's broker and
nats-server at the same time.

nats-server runs as a cluster of three, and the publisher's server does not fail. Two of
its seven subscribers are subscribed at two servers from the start (vigil-redundant and
nats.go-redundant). Vigil's broker has no cluster, so it lacks them. The clients know the
address of a second broker, and the publisher continues there at once.

One subscriber reads a stream, which stores the messages. For nats-server, the stream is
in a cluster of three servers. For Vigil's broker, it is on the server that failed, and
can be read when the host is back with its disk.

With --json, standard output has one object a line for each broker and client. Times
are milliseconds since the host lost power; null means "not within the run".

  broker, fault
  mode            how the power loss was simulated, see --mode
  contender       the client
  detected_ms     when the client detected the failure by itself, or received a RST
                  after the host was back
  cause           the reason that the client reported
  reconnected_ms  when the client was connected again
  resumed         whether it received messages again
  resumed_ms      when it did; at two servers, this is before detected_ms
  missed          number of messages that were published before the host was back, and
                  that the client never received
  deaf_ms         longest time without a message; 0 if it is below 500 ms
  computed_ms     for a client that did not detect the failure by itself: its longest
                  detection time, computed from its settings; otherwise null
  uncovered       number of missed messages that the client did not report: they are
                  outside its deaf windows, the times in which it may have missed
                  messages. null if it reports no such times
  silence_ms      time without data before the detection, as the client reported it;
                  null if it did not
  paused_ms       how long the client's process got no CPU time in the seconds before
                  the detection
  run_id          a UUID, the same in all lines of one run

Exit status: 0 if Vigil's subscriber behaved as documented with both brokers, 1 if not
or if the lab failed, 2 for a wrong command line, 130 if interrupted.`

// chartFiles has the file for the chart of each broker, or "" for no chart.
type chartFiles struct{ cluster, broker string }

func incidentCommand() *cobra.Command {
	var run experiments.Incident
	var asJSON bool
	var svg chartFiles
	cmd := &cobra.Command{
		Use:   "incident",
		Short: "Measure what clients miss when a server's host loses power; same as vigil-lab without a command",
		Long:  incidentHelp,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return runIncident(cmd.Context(), run, asJSON, svg) },
	}
	registerMode(cmd, &run.Mode)
	registerTLS(cmd, &run.TLS)
	registerJSON(cmd, &asJSON)
	cmd.Flags().Var(cli.Time(&run.Outage, 0), "outage", "how long the host is away (default 12s)")
	cmd.Flags().StringVar(&svg.cluster, "svg", "", "also write a chart to this file: the messages that the clients of nats-server's cluster miss")
	cmd.Flags().StringVar(&svg.broker, "broker-svg", "", "also write a chart to this file: the messages that the clients of Vigil's broker miss")
	return cmd
}

// runIncident runs the incident. If its Mode is "", it chooses the best mode that works here.
func runIncident(ctx context.Context, incident experiments.Incident, asJSON bool, svg chartFiles) error {
	if err := checkWindow("outage", incident.Outage); err != nil {
		return err
	}
	if err := checkFiles(svg.cluster, svg.broker); err != nil {
		return err
	}
	return runInMode(incident.Mode, func(mode fault.Mode, reason error) error {
		incident.Mode = mode
		return measurement[[]experiments.Result]{
			about: incident.About(reason), length: incident.Length(), run: incident.Run, writeJSON: writeJSONLines[experiments.Result],
			writeText: experiments.WriteResults, verdict: experiments.IncidentVerdict,
			save: func(results []experiments.Result) error {
				return errors.Join(
					writeFile(svg.cluster, func(w io.Writer) error { return incident.WriteChart(w, lab.NATSServer, results) }),
					writeFile(svg.broker, func(w io.Writer) error { return incident.WriteChart(w, lab.Vigil, results) }))
			},
		}.measure(ctx, asJSON)
	})
}
