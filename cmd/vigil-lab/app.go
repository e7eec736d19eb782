package main

import (
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil-lab/internal/app"
	"vigil/internal/cli"
	"vigil/internal/lab/fault"
)

// maxAppRate is lower than maxRate, because it applies to each activity of each client, and many write to three disks.
const maxAppRate = 100

const appHelp = `Run a small application in a cluster of three nats-servers, and simulate that its
server's host loses power. The application runs four times, side by side:

  nats.go              with its defaults
  nats.go-tuned        with a PING every second, and a heartbeat of 500 ms for the watch
                       and the pull consumer
  nats.go-guarded      with the guard, guard.Subscribe and guard.Repeat
  nats.go-vigil-proxy  behind vigil proxy, with its defaults and unlimited reconnects

All use the same stream and bucket, and their calls have the same deadline. The failing
server leads the stream, the bucket and all consumers, unless you set --leader-survives.
Only the guarded application repeats calls. The activities:

  subscribe      it receives from a publisher at another server
  publish        it publishes to a subscriber at another server
  queue-group    it is one of three members, one at each server
  request        it calls a service that has one instance at each server
  bucket-read    it reads a key
  bucket-write   it writes new keys
  watch          it watches the keys that a client at another server writes
  stream-write   it publishes to the stream, with message IDs
  pull-consumer  it reads the messages that a client at another server stores

With --json, standard output has one object a line for each activity and client.

  fault            power-off, or lame-duck with --rolling-restart
  mode             how the power loss was simulated, see --mode
  leader_survives  as the flag
  activity
  contender        the client
  sent             number of messages or calls. The count begins 2 s before the fault
  failed           how many calls returned an error
  lost             how many others had not arrived, or were not stored, at the end of the
                   run. A watch or a pull consumer can still get them later
  duplicated       number of extra copies; for requests, of extra executions
  stall_ms         longest time without a new message or a successful call
  still_stalled    whether that time had not ended when the run did
  guard            the guard's counts for all activities together: repeats (extra attempts
                   of calls), saved (messages that the second server has saved) and
                   taken_back (messages that were published again); null without a guard

Exit status: 0 if the guarded application missed no message of its subscription, had no
failed call, and received, published and stored nothing twice; 1 if not or if the lab
failed, 2 for a wrong command line, 130 if interrupted.`

func appCommand() *cobra.Command {
	var trial app.Trial
	var rate int
	var asJSON bool
	cmd := &cobra.Command{
		Use: "app", Short: "Measure what a whole application loses when its server's host loses power", Long: appHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if rate < 1 || rate > maxAppRate {
				return cli.Usagef("rate %d: want 1 to %d", rate, maxAppRate)
			}
			if err := checkWindow("length", trial.Window); err != nil {
				return err
			}
			if err := checkWindow("deadline", trial.Deadline); err != nil {
				return err
			}
			trial.Interval = time.Second / time.Duration(rate)
			return runInMode(trial.Mode, func(mode fault.Mode, reason error) error {
				trial.Mode = mode
				return measurement[[]app.Result]{
					about: trial.About(reason), length: trial.Length(), run: trial.Run,
					writeJSON: writeJSONLines[app.Result], writeText: app.WriteResults, verdict: app.Verdict,
				}.measure(cmd.Context(), asJSON)
			})
		},
	}
	registerMode(cmd, &trial.Mode)
	registerTLS(cmd, &trial.TLS)
	registerJSON(cmd, &asJSON)
	cmd.Flags().BoolVar(&trial.RollingRestart, "rolling-restart", false, "in place of the power loss, one step of a rolling restart: the server ends in lame duck mode, and starts again")
	cmd.Flags().BoolVar(&trial.LeaderSurvives, "leader-survives", false, "another server leads the stream, the bucket and the consumers")
	cmd.Flags().Var(cli.Time(&trial.Window, 0), "length", "how long to send after the fault has begun (default 20s)")
	cmd.Flags().Var(cli.Time(&trial.Deadline, 0), "deadline", "how long a call may take (default 15s)")
	cmd.Flags().IntVar(&rate, "rate", 5, "messages or calls a second, for each activity")
	return cmd
}
