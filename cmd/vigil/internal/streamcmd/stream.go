// Package streamcmd has the command vigil stream, which adds, lists, shows and removes streams at any NATS server.
package streamcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/cli"
	"vigil/internal/protocol/jsapi"
	"vigil/publisher"
)

// Stream returns the command vigil stream.
func Stream() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stream",
		Short: "Manage streams, which store messages so that subscribers miss none",
		Long: `A stream stores the messages of some subjects. 'vigil pub --jetstream' waits until a
message is stored, and 'vigil sub --durable' continues where it has stopped. The
server needs JetStream. To change a stream, and for all other settings, use the
nats tool.

The user must be allowed to publish to $JS.API.STREAM.>, and for info also to
$JS.API.CONSUMER.LIST.NAME. With --json, each object has the type stream, consumer or
removed, and a limit of 0 is none. If a list is incomplete, for example because a
server is down, ls and info print the rest and exit with 1. While a cluster elects a
leader, they repeat their requests until --timeout.

--js-domain, or jetstream_domain in the context, selects the JetStream of another
server, such as the hub of a leaf node. The subjects then begin with $JS.DOMAIN.API.
A context with jetstream_api_prefix is refused.`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return cli.Usagef("missing subcommand; use add, ls, info or rm, such as 'vigil stream ls'")
		},
	}
	cmd.AddCommand(addCommand(), listCommand(), infoCommand(), removeCommand())
	cli.AddHint(cmd, "use the nats tool for that", "purge", "edit", "update", "copy", "seal", "backup", "restore", "view", "get", "rmm", "report", "subjects")
	return cmd
}

// commonFlags are the flags of all subcommands.
type commonFlags struct {
	connect.Flags
	timeout time.Duration
}

func (f *commonFlags) register(cmd *cobra.Command) {
	f.Register(cmd)
	f.RegisterJSON(cmd)
	f.RegisterDomain(cmd)
	cmd.Flags().Var(cli.Time(&f.timeout, jsapi.ElectionTimeout), "timeout", "how long to wait for an answer of JetStream")
}

// withServer connects, and calls do.
func (f *commonFlags) withServer(ctx context.Context, do func(server) error) error {
	if f.timeout <= 0 {
		return cli.Usagef("--timeout %v: want more than 0", f.timeout)
	}
	conn, err := f.JetStreamConnector()
	if err != nil {
		return err
	}
	printEvent := conn.OnEvent
	conn.OnEvent = func(e publisher.Event) {
		if e.Kind != publisher.EventConnected { // the result shows that
			printEvent(e)
		}
	}
	pub, err := conn.Publisher(ctx, "vigil stream")
	if err != nil {
		return err
	}
	defer pub.Close()
	err = do(server{pub: pub, timeout: f.timeout, domain: conn.Domain})
	return connect.ExplainPermission(conn.ExplainDomain(err, jsapi.ErrNoJetStream))
}

// checkName is the PreRunE of the commands whose argument is the name of a stream.
func checkName(_ *cobra.Command, args []string) error {
	if err := jsapi.CheckStreamName(args[0]); err != nil {
		return &cli.UsageError{Err: err}
	}
	return nil
}

func (f *commonFlags) printer(cmd *cobra.Command) printer {
	return printer{out: cmd.OutOrStdout(), asJSON: f.JSON}
}
