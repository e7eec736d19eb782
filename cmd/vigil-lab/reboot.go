package main

import (
	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/experiments"
)

const rebootAbout = `A server's host loses power, is off for 30 s, and starts again. The server has 15 idle
subscribers, which use nats.go with its defaults.`

const rebootHelp = rebootAbout + `
The command compares nats-server with vigil broker, with and without --wake_file.

With --json, standard output has one object a line for each server.

  broker         nats-server or vigil
  wake_file      whether it had a wake file
  median_deaf_s  seconds from the server's start until half of the subscribers received again
  max_deaf_s     the same for all subscribers

The command needs Linux with network namespaces. Exit status: 0 if everything was
measured, 1 if not, 2 for a wrong command line, 130 if interrupted.`

func rebootCommand() *cobra.Command {
	run := experiments.DefaultReboot
	prepare := func() (measurement[[]*experiments.RebootResult], error) {
		return measurement[[]*experiments.RebootResult]{
			about: rebootAbout, length: run.Length(), run: run.Run,
			writeJSON: writeJSONLines[*experiments.RebootResult], writeText: experiments.WriteReboot,
		}, nil
	}
	return measurementCommand("reboot", "Measure how soon unchanged nats.go receives after a reboot of the server", rebootHelp, prepare)
}
