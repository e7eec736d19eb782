package main

import (
	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/experiments"
	"vigil/internal/cli"
)

func idleCommand() *cobra.Command {
	var run experiments.Idle
	cmd := measurementCommand("idle", "Measure the network traffic of an idle connection, in bytes per second", "", func() (measurement[[]experiments.Cost], error) {
		return measurement[[]experiments.Cost]{
			about:  "Subscribers receive nothing, and the packets of their connections are counted.",
			length: run.Length(), run: run.Run, writeJSON: writeJSONLines[experiments.Cost], writeText: experiments.WriteCosts,
		}, checkWindow("window", run.Window)
	})
	cmd.Flags().Var(cli.Time(&run.Window, 0), "window", "how long to count (default 30s)")
	return cmd
}
