package movecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/cli"
	"vigil/internal/move"
	"vigil/publisher"
)

// moveFlags are the flags of vigil move.
type moveFlags struct {
	connect.Flags // for the broker
	to            connect.ClusterFlags
	options       move.Options
}

// Move returns the command vigil move.
func Move() *cobra.Command {
	var f moveFlags
	cmd := &cobra.Command{
		Use:   "move --to URL STREAM...",
		Short: "Move streams to a NATS cluster while they are written to",
		Long: `Move streams from the broker at --server to the NATS cluster at --to. The broker must
be a leaf node of the cluster, and have a JetStream domain of its own.

The cluster mirrors each stream, and takes over its subjects when it has all messages.
Messages keep their sequences and times. During this switch, publishers get no
acknowledgements, and must send their messages again. Durable consumers continue in
the cluster at their first unacked message: connect their clients to the cluster
afterwards. The broker keeps a sealed copy of the stream. Programs that try to read
it get an error that names the cluster.

The stream of a key-value bucket is KV_BUCKET, that of an object store OBJ_BUCKET.
For a stream that was emptied, the cluster's login needs the permission to purge it.

If standard error is a terminal, it shows the progress of the copy in percent.

After an error or an interruption, run the same command again: it continues the move.

The flags that begin with --to are for the cluster. The other flags for the login, the
NATS_ variables and the selected context are only for the broker. A context with
jetstream_domain or jetstream_api_prefix is refused.`,
		Example: `  vigil move --to nats://cluster.example:4222 ORDERS KV_settings
  vigil move --to tls://cluster.example --to-creds cluster.creds --replicas 5 ORDERS
  vigil move --context old --to-context new ORDERS`,
		RunE: func(cmd *cobra.Command, streams []string) error {
			err := f.run(cmd, streams)
			// connect.ExplainPermission would drop which side has refused, and how far the move has come.
			if refused, ok := errors.AsType[*publisher.PermissionError](err); ok {
				return fmt.Errorf("%w; this user has no permission for %q: log in as another user, or change its permissions on the server", err, refused.Subject)
			}
			return err
		},
	}
	f.Register(cmd)
	f.to.Register(cmd)
	flags := cmd.Flags()
	flags.IntVar(&f.options.Replicas, "replicas", 3, "number of replicas of each stream in the cluster")
	flags.Var(cli.Time(&f.options.MaxPause, 5*time.Second), "max-pause", "undo the switch if the mirror does not get the last messages within this time")
	flags.Var(cli.Time(&f.options.AckWait, 5*time.Second), "ack-wait", "how long to wait for the acks of delivered messages before consumers are moved")
	flags.Var(cli.Time(&f.options.Timeout, time.Minute), "timeout", "stop if a server does not answer, or the mirror makes no progress, for this long")
	return cmd
}

func (f *moveFlags) run(cmd *cobra.Command, streams []string) error {
	if err := f.check(streams); err != nil {
		return err
	}
	from, err := f.Connector()
	if err != nil {
		return err
	}
	to, err := f.to.Connector(from)
	if err != nil {
		return err
	}
	if err := from.CheckOwnJetStream(); err != nil {
		return fmt.Errorf("the broker: %w", err)
	}
	if err := to.CheckOwnJetStream(); err != nil {
		return fmt.Errorf("the cluster (--to-context): %w", err)
	}
	ctx := cmd.Context()
	broker, err := from.Publisher(ctx, "vigil move")
	if err != nil {
		return fmt.Errorf("the broker (--server): %w", err)
	}
	defer broker.Close()
	cluster, err := to.Publisher(ctx, "vigil move")
	if err != nil {
		return fmt.Errorf("the cluster (--to; the flags for its login begin with --to-): %w", err)
	}
	defer cluster.Close()

	o := f.options
	o.Broker, o.Cluster, o.Address = broker, cluster, cluster.Status().Server
	o.Print = func(stream, line string) {
		f.Console.SetStatus("") // both outputs may be the same terminal
		fmt.Fprintln(cmd.OutOrStdout(), cli.Visible(stream+": "+line))
	}
	o.OnProgress = func(p move.Progress) { f.Console.SetStatus(p.String()) }
	err = move.Run(ctx, o, streams)
	f.Console.SetStatus("")
	switch {
	case err != nil && ctx.Err() != nil:
		f.PrintNote(time.Now(), "interrupted; run the command again to continue: "+err.Error())
	case errors.Is(err, context.DeadlineExceeded):
		return &cli.StatusError{Status: cli.Timeout, Err: err}
	}
	return err
}

// check returns an error for a wrong command line.
func (f *moveFlags) check(streams []string) error {
	switch o := f.options; {
	case len(streams) == 0:
		return cli.Usagef("want the names of the streams to move, such as ORDERS; 'nats stream ls --all' lists them")
	case o.Replicas < 1 || o.Replicas > 5:
		return cli.Usagef("--replicas %d: want 1 to 5", o.Replicas)
	case o.MaxPause <= 0 || o.Timeout <= 0:
		return cli.Usagef("--max-pause %v, --timeout %v: want more than 0", o.MaxPause, o.Timeout)
	}
	for _, name := range streams {
		if name == "" || strings.ContainsAny(name, ".*> \t\r\n") {
			return cli.Usagef("%q is not the name of a stream; want a name such as ORDERS, not a subject", name)
		}
	}
	return nil
}
