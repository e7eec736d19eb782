package main

import (
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/lesson"
	"vigil/internal/cli"
)

const keepAliveHelp = `Try TCP keep-alive, the kernel's own heartbeat, in four cases: the peer is alive, it has
restarted, it cannot be reached, and it cannot be reached while data is unacknowledged.
Each peer has its own network namespace, and its packets are really dropped.

With --json, standard output has one object a line for each case:

  case
  result            the error that a pending read returned, "" if it was still waiting
  after_ms          time from the last received segment until the read returned; null if still
                    waiting
  computed_ms       the same time, computed from the settings; null for never
  segments_sent, segments_received

The command needs Linux with network namespaces. Exit status: 0 if each read returned
the expected result, 1 if not, 2 for a wrong command line, 130 if interrupted.`

func keepAliveCommand() *cobra.Command {
	var k lesson.KeepAlive
	cmd := measurementCommand("keepalive", "Try whether TCP keep-alive detects a peer that has restarted or is gone", keepAliveHelp, func() (measurement[lesson.KeepAliveFindings], error) {
		return measurement[lesson.KeepAliveFindings]{
			about: "TCP keep-alive is tried with peers that are alive, have restarted, or cannot be reached.", length: k.Length(), run: k.Run,
			writeJSON: func(f lesson.KeepAliveFindings) error { return writeJSONLines(f.Cases) },
			writeText: func(w io.Writer, f lesson.KeepAliveFindings) {
				lesson.WriteKeepAlive(w, f, cli.Width(os.Stdout))
			},
			verdict: lesson.KeepAliveFindings.Verdict,
		}, asUsageError(k.Validate())
	})
	cmd.Flags().Var(cli.Time(&k.Idle, 0), "idle", "TCP_KEEPIDLE, in whole seconds (default 2s)")
	cmd.Flags().Var(cli.Time(&k.Interval, 0), "interval", "TCP_KEEPINTVL, in whole seconds (default 1s)")
	cmd.Flags().IntVar(&k.Count, "count", 0, "TCP_KEEPCNT (default 3)")
	return cmd
}

const datagramsHelp = `Watch three peers over UDP, each with a plain socket and with a heartbeat: one is alive,
the process of another has ended, and the host of the third has lost power.

With --json, standard output has one object a line for each peer:

  case
  socket             the error that the plain socket returned, "" without one
  socket_ms          time until this error
  detected_ms        time from the fault until the heartbeat detected it; null if it did not
  bound_ms           maximum detection time, from the last answer

The command needs Linux with network namespaces. Exit status: 0 if the heartbeat detected
both dead peers and no other, 1 if not, 130 if interrupted.`

func datagramsCommand() *cobra.Command {
	var d lesson.Datagrams
	return measurementCommand("udp", "Detect a dead peer over UDP, with a heartbeat and with a plain socket", datagramsHelp, func() (measurement[[]lesson.DatagramCase], error) {
		return measurement[[]lesson.DatagramCase]{
			about: "A heartbeat over UDP is tried with peers that are alive, have ended, or have lost power.", length: d.Length(), run: d.Run,
			writeJSON: writeJSONLines[lesson.DatagramCase],
			writeText: func(w io.Writer, f []lesson.DatagramCase) {
				lesson.WriteDatagrams(w, f, cli.Width(os.Stdout))
			},
			verdict: lesson.DatagramVerdict,
		}, nil
	})
}

const probesHelp = `Repeated probes prevent false alarms when the network loses packets. This command sends
probes to living peers over links that lose frames, and counts how often 1, 2, 3 and 4
probes in a row are unanswered. It also counts the bytes that a heartbeat sends on a
silent connection.

With --json, standard output has one object a line for each link:

  loss              share of the frames that the link loses, in each direction
  probes, lost      number of probes, and of those without an answer
  mistaken          the share of cases in which 1, 2, 3 and 4 probes in a row were
                    unanswered
  computed          the same shares, computed as (1-(1-loss)²)ⁿ

and then one for each heartbeat over TCP:

  heartbeat
  bytes             size of a PING and its answer
  frames            Ethernet frames for them, with acknowledgements
  wire              size of these frames in bytes, counted on the link
  every_s           time between two PINGs on a silent connection, in seconds
  bytes_per_s       wire divided by every_s

The command needs Linux with network namespaces. Exit status: 0 if the measured shares
match the computed ones, 1 if not, 2 for a wrong command line, 130 if interrupted.`

func probesCommand() *cobra.Command {
	var p lesson.Probes
	cmd := measurementCommand("probes", "Measure how repeated probes prevent false alarms, and what a heartbeat costs", probesHelp, func() (measurement[lesson.ProbeFindings], error) {
		return measurement[lesson.ProbeFindings]{
			about: "Probes are sent over links that lose frames.", length: p.Length(), run: p.Run,
			writeJSON: func(f lesson.ProbeFindings) error {
				return errors.Join(writeJSONLines(f.Links), writeJSONLines(f.Costs))
			},
			writeText: func(w io.Writer, f lesson.ProbeFindings) {
				lesson.WriteProbes(w, f, cli.Width(os.Stdout))
			},
			verdict: lesson.ProbeFindings.Verdict,
		}, asUsageError(p.Validate())
	})
	cmd.Flags().Float64SliceVar(&p.Loss, "loss", nil, "`shares` of the frames that the links lose, in each direction")
	cmd.Flags().Lookup("loss").DefValue = "0.1,0.2"
	cmd.Flags().IntVar(&p.Count, "count", 0, "probes to send over each link (default 4000)")
	return cmd
}

// companionCommand runs the peer in the experiments of keepalive, udp and probes. Its process has its
// own network namespace.
func companionCommand() *cobra.Command {
	return hiddenCommand(lesson.CompanionCommand+" ADDRESS", "Echo TCP data, and answer probes over UDP", cobra.ExactArgs(1), func(cmd *cobra.Command, args []string) error {
		return lesson.Companion(cmd.Context(), args[0], os.Stdout)
	})
}
