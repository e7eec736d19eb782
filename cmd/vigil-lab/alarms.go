package main

import (
	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/experiments"
	"vigil/internal/cli"
)

const alarmsHelp = `A client that detects dead servers quickly may also close working connections. This
command measures how often that happens. It tests Vigil's broker and nats-server in
two situations. In both, the server stays alive:

- The link is too slow: it transmits 1 Mbit/s to each subscriber, and 4 Mbit/s are
  published. A client that closes its connection raises a false alarm.
- The server pauses for 3 s, as in a long garbage collection or while a virtual
  machine moves. A client that closes its connection during the pause misses messages.

With --json, standard output has one object a line for each broker and client.

  broker
  contender             the client
  false_alarms_per_min  working connections that it closed because of the slow link
  missed_in_pause       messages that it missed because of the pause

The command needs Linux with network namespaces. Exit status: 0 if everything was
measured, 1 if not, 2 for a wrong command line, 130 if interrupted.`

func alarmsCommand() *cobra.Command {
	var run experiments.Alarms
	prepare := func() (measurement[[]experiments.AlarmResult], error) {
		m := measurement[[]experiments.AlarmResult]{
			about:  "The servers stay alive. In one test the link to each subscriber is too slow, in the other the server pauses for 3 s.",
			length: run.Length(), run: run.Run, writeJSON: writeJSONLines[experiments.AlarmResult], writeText: experiments.WriteAlarms,
		}
		return m, checkWindow("window", run.Window)
	}
	cmd := measurementCommand("false-alarms", "Count the working connections that clients close by mistake", alarmsHelp, prepare)
	cmd.Flags().Var(cli.Time(&run.Window, 0), "window", "how long the link is too slow (default 1m0s)")
	return cmd
}
