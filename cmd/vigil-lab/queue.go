package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/experiments"
	"vigil/internal/cli"
)

// maxRate is the highest rate, in messages a second, at which the lab can publish on a busy machine.
const maxRate = 5000

const queueHelp = `Vigil's broker and nats-server each deliver to a queue group of four members. The lab
simulates that the host of one member loses power, so the broker receives no FIN and no RST.
Until the broker detects that, it continues to send messages to this member, and they are
lost.

With --json, standard output has one object a line for each broker.

  broker
  mode            how the power loss was simulated: packets-dropped
  members         number of members of the queue group
  per_s           number of messages published per second
  window_s        length of the run after the power loss
  taken           number of messages that the broker confirmed to the publisher. The count
                  begins 5 s before the power loss
  lost            how many of these messages no member received
  twice           how many were received more than once
  last_lost_ms    time from the power loss until the last lost message was published; null
                  if none was lost
  still_losing    whether messages were still lost at the end of the run

If messages were still lost at the end, these values are computed from the broker's
settings and the rate. Otherwise they are null:

  computed_ms     time from the power loss until the broker stops losing messages
  computed_lost   how many messages are lost by then

The command needs Linux with network namespaces. Exit status: 0 if Vigil's broker detected
the power loss in time, 1 if not or if the lab failed, 2 for a wrong command line, 130 if
interrupted.`

func queueCommand() *cobra.Command {
	var run experiments.Queue
	var rate int
	cmd := measurementCommand("queue", "Measure what a queue group loses when a member's host loses power", queueHelp, func() (m measurement[[]experiments.Loss], err error) {
		if rate < 1 || rate > maxRate {
			return m, cli.Usagef("rate %d: want 1 to %d", rate, maxRate)
		}
		run.Interval = time.Second / time.Duration(rate)
		return measurement[[]experiments.Loss]{
			about:  fmt.Sprintf("Two brokers deliver %d messages a second to a queue group of four, and the host of one member loses power.", rate),
			length: run.Length(), run: run.Run, writeJSON: writeJSONLines[experiments.Loss], writeText: experiments.WriteLosses, verdict: experiments.QueueVerdict,
		}, checkWindow("length", run.Window)
	})
	cmd.Flags().Var(cli.Time(&run.Window, 0), "length", "how long to measure after the power loss (default 1m0s)")
	cmd.Flags().IntVar(&rate, "rate", 20, "messages a second for the whole group")
	return cmd
}
