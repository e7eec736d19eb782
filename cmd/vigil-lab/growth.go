package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/growth"
	"vigil/internal/cli"
)

const growthHelp = `Does an operation cost more if the broker stores more? Each operation is measured at two
sizes, the second ten times the first, with Vigil's broker and with nats-server. nats-server
syncs each message, as Vigil's broker does. The cost is the CPU time of the broker.

%s
With --json, standard output has one object a line for each operation and broker.

  operation, broker
  size       the smaller number of messages, keys, consumers or members
  small_ms   CPU time with that size, in milliseconds
  large_ms   CPU time with ten times as much

Exit status: 0 if no cost of Vigil's broker grows more than twice as fast as that of
nats-server, and none is higher at the larger size; 1 if one does, or if the lab failed; 2
for a wrong command line, 130 if interrupted.`

func growthCommand() *cobra.Command {
	var run growth.Growth
	var asJSON bool
	cmd := &cobra.Command{
		Use: "growth", Short: "Measure whether operations cost more if the broker stores more", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := run.Check(); err != nil {
				return cli.Usagef("%w", err)
			}
			return measurement[[]growth.Cost]{
				about:  "Two brokers do the same operations, with little and with much in store.",
				length: run.Length(), run: run.Run, writeJSON: writeJSONLines[growth.Cost], writeText: growth.WriteTable, verdict: growth.Verdict,
			}.measure(cmd.Context(), asJSON)
		},
	}
	var list strings.Builder
	list.WriteString("Operations:\n\n")
	for _, op := range growth.Operations() {
		writeDefinition(&list, 21, op.Name, op.About)
	}
	cmd.Long = fmt.Sprintf(growthHelp, list.String())
	registerJSON(cmd, &asJSON)
	cmd.Flags().StringSliceVar(&run.Operations, "operation", nil, "measure only these, separated by commas")
	cmd.Flags().StringVar(&run.StoreDir, "store_dir", "", "directory for the brokers' streams (default: the system's directory for temporary files)")
	return cmd
}
