package main

import (
	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/experiments"
)

const restartAbout = `The subscribers' server, one of three nats-servers, ends in lame duck mode and starts
again. A publisher at another server sends up to 1,000 messages a second.`

const restartHelp = restartAbout + `
For requests, buckets and streams, see 'vigil-lab app --rolling-restart'.

With --json, standard output has one object a line for each client.

  contender  the client
  missed     number of messages that it never received
  resumed    whether it received messages at the end of the run

The command needs Linux with network namespaces. Exit status: 0 if everything was
measured, 1 if not, 2 for a wrong command line, 130 if interrupted.`

func restartCommand() *cobra.Command {
	var run experiments.Restart
	prepare := func() (measurement[[]experiments.RestartResult], error) {
		return measurement[[]experiments.RestartResult]{
			about: restartAbout, length: run.Length(), run: run.Run,
			writeJSON: writeJSONLines[experiments.RestartResult], writeText: experiments.WriteRestart,
		}, nil
	}
	return measurementCommand("restart", "Count the messages that subscribers miss in a rolling restart", restartHelp, prepare)
}
