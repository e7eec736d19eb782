package streamcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"vigil/internal/base/units"
	"vigil/internal/cli"
	"vigil/internal/protocol/jsapi"
	"vigil/publisher"
)

// removeFlags are the flags of vigil stream rm.
type removeFlags struct {
	commonFlags
	force bool
}

func removeCommand() *cobra.Command {
	var f removeFlags
	cmd := &cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"delete"},
		Short:   "Remove a stream with its messages and consumers",
		Long: `Remove a stream with its messages and consumers. This cannot be undone, so the
command asks first, and names the server and the JetStream domain. Without a terminal,
or with --json, it needs --force.`,
		Args:    cobra.ExactArgs(1),
		PreRunE: checkName,
		RunE:    func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	f.register(cmd)
	cmd.Flags().BoolVarP(&f.force, "force", "f", false, "do not ask")
	return cmd
}

func (f *removeFlags) run(cmd *cobra.Command, name string) error {
	canAsk := cli.Terminal(os.Stdin) && cli.Terminal(os.Stderr) && !f.JSON
	if !f.force && !canAsk {
		return cli.Usagef("cannot ask without a terminal, or with --json; add --force to remove %q with all its messages", name)
	}
	ctx := cmd.Context()
	return f.withServer(ctx, func(s server) error {
		if err := f.approve(ctx, s, name); err != nil {
			return err
		}
		if err := s.remove(ctx, name); err != nil {
			return err
		}
		return f.printer(cmd).removed(name)
	})
}

// approve returns nil if the stream should be removed. It makes a request even with --force: a user who may not receive
// replies would otherwise remove the stream, and see an error.
func (f *removeFlags) approve(ctx context.Context, s server, name string) error {
	if f.force {
		isAny := func([]byte) bool { return true } // a stream without a leader can be removed, too
		_, err := read[streamInfo](ctx, s, jsapi.StreamInfoOf(name), "", isAny)
		if forbidsReplies(err) {
			return err
		}
		return ctx.Err()
	}
	info, err := s.info(ctx, name)
	if err != nil {
		return err
	}
	return confirm(ctx, info, placeOf(s.pub.Status().Server, s.findDomain(ctx)), os.Stdin, os.Stderr)
}

// placeOf describes where a stream is. Another server or domain can have a stream with the same name.
func placeOf(server string, domain jsapi.Domain) string {
	if domain == "" {
		return "server " + server
	}
	return "server " + server + ", JetStream domain " + string(domain)
}

// forbidsReplies reports whether the server has refused the subscription for replies.
func forbidsReplies(err error) bool {
	refused, ok := errors.AsType[*publisher.PermissionError](err)
	return ok && refused.Subscription
}

var errDeclined = errors.New("the stream was not removed")

// confirm asks whether to remove a stream. It returns nil only for a yes.
func confirm(ctx context.Context, s streamInfo, place string, in io.Reader, out io.Writer) error {
	fmt.Fprintf(out, "Remove the stream %s with %s and %s (%s)? [y/N] ",
		cell(s.Config.Name), units.Count(s.State.Messages, "message"), units.Count(s.State.Consumers, "consumer"), cell(place))
	answers := make(chan string, 1)
	// A read of standard input cannot be interrupted. So this goroutine may end only with the process.
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // no input means no
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case answer := <-answers:
		if answer != "y" && answer != "yes" {
			return errDeclined
		}
		return nil
	}
}
