package main

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/growth"
	"vigil/internal/cli"
	"vigil/internal/lab"
)

const delaysHelp = `Does long work in one stream delay the others? A stream on disk has a million messages. The
broker purges it, lowers its limits, lists its subjects, and so on. Meanwhile, a publisher
stores one message after the other in another stream. The result is its longest wait for an
acknowledgement. Both brokers sync each message. The row "no work" shows the delays that the
machine and its disk cause.

With --json, standard output has one object a line for each kind of work and broker.

  work, broker
  acks         the number of acknowledgements
  longest_ms   the longest wait for one, in milliseconds
  error        only if nats-server could not do the work: the cause

Exit status: 0 if no wait at Vigil's broker is above 20 ms; 1 if one is, or if the lab
failed; 2 for a wrong command line, 130 if interrupted.`

func delaysCommand() *cobra.Command {
	var run growth.Delays
	var asJSON bool
	cmd := &cobra.Command{
		Use: "delays", Short: "Measure whether long work in one stream delays the others", Long: delaysHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := run.Check(); err != nil {
				return cli.Usagef("%w", err)
			}
			return measurement[[]growth.Delay]{
				about:  "A publisher stores messages while the broker does long work in another stream.",
				length: time.Duration(len(run.Brokers)) * 200 * time.Second,
				run:    run.Run, writeJSON: writeJSONLines[growth.Delay], writeText: growth.WriteDelays, verdict: growth.DelayVerdict,
			}.measure(cmd.Context(), asJSON)
		},
	}
	registerJSON(cmd, &asJSON)
	cmd.Flags().StringSliceVar(&run.Brokers, "broker", lab.Brokers(), "only these brokers: "+strings.Join(lab.Brokers(), ", "))
	cmd.Flags().StringVar(&run.StoreDir, "store_dir", "", "directory for the brokers' streams (default: the system's directory for temporary files)")
	return cmd
}
