package streamcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"vigil/internal/protocol/jsapi"
)

func listCommand() *cobra.Command {
	var f commonFlags
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the streams, with their sizes and subjects",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.withServer(cmd.Context(), func(s server) error { return showAll(cmd.Context(), s, f.printer(cmd)) })
		},
	}
	f.register(cmd)
	return cmd
}

func showAll(ctx context.Context, s server, out printer) error {
	all, err := s.list(ctx, jsapi.StreamList)
	if err != nil {
		return err
	}
	incomplete := all.checkComplete()
	if incomplete != nil && len(all.Streams) == 0 {
		return incomplete // do not print that there are no streams
	}
	err = out.streams(all.Streams)
	return cmp.Or(err, incomplete)
}

func infoCommand() *cobra.Command {
	var f commonFlags
	cmd := &cobra.Command{
		Use:   "info NAME",
		Short: "Show a stream's limits, and how far each consumer is behind",
		Long: `Show a stream's limits, its messages and its consumers. A consumer is the position of
a subscriber in the stream. It is behind by the stored messages that it has not
delivered yet (unread), and by the delivered ones that wait for an ack (unacked).

A consumer that is "ahead by N" skips the stream's next N messages. That happens if
the stream was created again, and its reader has continued at the old position.
One that is "in restore" seems to wait until a restore from a backup has added the
messages up to its position. Keep it while that restore runs.`,
		Args:    cobra.ExactArgs(1),
		PreRunE: checkName,
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.withServer(cmd.Context(), func(s server) error { return showOne(cmd.Context(), s, f.printer(cmd), args[0]) })
		},
	}
	f.register(cmd)
	return cmd
}

func showOne(ctx context.Context, s server, out printer, name string) error {
	info, err := s.info(ctx, name)
	if err != nil {
		return err
	}
	if err := out.stream(info); err != nil {
		return err
	}
	all, err := s.list(ctx, jsapi.ConsumerListOf(name))
	if err != nil {
		return explainNoStream(err, name)
	}
	// A busy stream has grown since the first request. Only a later answer shows that a consumer is ahead.
	if slices.ContainsFunc(all.Consumers, func(c jsapi.Consumer) bool { return aheadOf(info, c) > 0 }) {
		if info, err = s.info(ctx, name); err != nil {
			return err
		}
	}
	err = out.consumers(info, all.Consumers)
	return cmp.Or(err, all.checkComplete())
}
