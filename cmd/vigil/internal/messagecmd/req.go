package messagecmd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/connect"
	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
	"vigil/internal/overdue"
	"vigil/publisher"
)

// reqFlags are the flags of vigil req.
type reqFlags struct {
	connect.Flags
	sourceFlags
	wait       reqWaits
	replies    int  // how many to print; 0 is all
	untilEmpty bool // --wait-for-empty
	raw        bool
}

// reqWaits are the times that vigil req waits.
type reqWaits struct {
	first   time.Duration // for the first reply
	further time.Duration // for each further reply
	repeat  time.Duration // before it sends a request again; 0 is never
}

// Req returns the command vigil req.
func Req() *cobra.Command {
	var f reqFlags
	cmd := &cobra.Command{
		Use:     "req SUBJECT [DATA|-]",
		Aliases: []string{"request"},
		Short:   "Send a request and print the reply",
		Long: `Send DATA to SUBJECT as a request and print the first reply. Without DATA, the
request is everything that is piped to standard input; with -, each line of it is a
request. SUBJECT and DATA can contain the placeholders that 'vigil pub --help' lists.

With --replies N, the first N replies are printed; with 0, all of them. --timeout is
the limit for the first reply, --reply-timeout for the start of each further one.

With --repeat-after, a request without a reply is sent again: after that time, after
twice that, and then every four times that, until --timeout. A SUBJECT without
subscribers is tried every second. Use it only if a second execution of the request
does no harm.

Exit status 3 means that too few replies arrived in time or, with --wait-for-empty,
no empty one. Exit status 4 means that SUBJECT has no subscribers.`,
		Example: `  vigil req time.in paris
  vigil req help topics --raw --timeout 500ms

In a Unix shell:
  vigil req orders.check < order.json
  vigil req '$SRV.PING' '' --replies 0`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return connect.ExplainPermission(f.run(cmd, args[0], args[1:]))
		},
	}
	f.Register(cmd)
	f.RegisterJSON(cmd)
	f.sourceFlags.register(cmd, "send the request")
	flags := cmd.Flags()
	flags.Var(cli.Time(&f.wait.first, 5*time.Second), "timeout", "how long to wait for the first reply")
	flags.IntVar(&f.replies, "replies", 1, "print this many replies to each request; 0 is all")
	flags.Var(cli.Time(&f.wait.further, 300*time.Millisecond), "reply-timeout", "how long to wait for the start of each further reply")
	flags.Var(cli.Time(&f.wait.repeat, 0), "repeat-after", "send the request again after this time without a reply; 0 is never")
	flags.BoolVar(&f.untilEmpty, "wait-for-empty", false, "print replies until an empty one arrives; not with --replies")
	flags.BoolVarP(&f.raw, "raw", "r", false, "print only the reply's payload, without headers and round-trip time")
	return cmd
}

// run sends the requests. It waits for the replies to one request before it sends the next.
func (f *reqFlags) run(cmd *cobra.Command, subj string, args []string) error {
	ctx := cmd.Context()
	next, err := f.source(cmd, newInput(ctx, cmd, &f.Flags), subj, args)
	if err != nil {
		return err
	}
	switch {
	case f.wait.first <= 0:
		return cli.Usagef("--timeout %v: want more than 0", f.wait.first)
	case f.replies < 0 || f.wait.further <= 0:
		return cli.Usagef("--replies %d, --reply-timeout %v: want 0 or more replies, and a timeout above 0", f.replies, f.wait.further)
	case f.untilEmpty && cmd.Flags().Changed("replies"):
		return cli.Usagef("--wait-for-empty prints all replies up to an empty one; leave out --replies")
	case f.wait.repeat < 0 || f.wait.repeat >= f.wait.first:
		return cli.Usagef("--repeat-after %v: want 0 or more, and less than --timeout (%v)", f.wait.repeat, f.wait.first)
	case f.wait.repeat > 0 && (f.replies != 1 || f.untilEmpty):
		return cli.Usagef("--repeat-after prints only the first reply; leave out --replies and --wait-for-empty")
	case f.raw && f.JSON:
		return cli.Usagef("--raw prints only the payload; leave out --json")
	}
	conn, err := f.Connector()
	if err != nil {
		return err
	}
	pub, err := conn.Publisher(ctx, "vigil req")
	if err != nil {
		return err
	}
	defer pub.Close()
	out := printer{out: bufio.NewWriter(os.Stdout), terminal: cli.Terminal(os.Stdout)}
	var m publisher.Msg
	return f.sendAll(ctx, next, &m, func() error { return f.ask(ctx, pub, &m, &out) })
}

// ask sends a request and prints the replies.
func (f *reqFlags) ask(ctx context.Context, pub *publisher.Publisher, m *publisher.Msg, out *printer) error {
	if f.wait.repeat > 0 {
		return f.askRepeatedly(ctx, pub, m, out)
	}
	want := f.replies
	if f.untilEmpty {
		want = 0
	}
	// The deadline moves with each reply, which context.WithTimeout cannot do. So a timer cancels the
	// context, with DeadlineExceeded as the cause.
	repliesCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeOut := func() { cancel(context.DeadlineExceeded) }
	first := time.AfterFunc(f.wait.first, timeOut)
	stopTimer := func() { first.Stop() }
	defer func() { stopTimer() }()
	start, n := time.Now(), 0
	for reply, err := range pub.Replies(repliesCtx, m) {
		stopTimer() // the time for printing does not count
		took := time.Since(start)
		if err != nil {
			return f.endOfReplies(repliesCtx, err, m.Subject, n, want)
		}
		if err := f.print(out, reply, start, took); err != nil {
			return err
		}
		n++
		isEndMarker := f.untilEmpty && len(reply.Data) == 0
		if n == want || isEndMarker {
			return nil
		}
		stopTimer = overdue.AfterFunc(pub, f.wait.further, timeOut)
	}
	return nil
}

// askRepeatedly sends a request until a reply arrives, and prints that reply.
func (f *reqFlags) askRepeatedly(ctx context.Context, pub *publisher.Publisher, m *publisher.Msg, out *printer) error {
	ctx, cancel := context.WithTimeout(ctx, f.wait.first)
	defer cancel()
	// An attempt may still run when the caller reuses m.
	request := &publisher.Msg{Subject: m.Subject, Header: maps.Clone(m.Header), Data: bytes.Clone(m.Data)}
	for name, values := range request.Header {
		request.Header[name] = slices.Clone(values)
	}
	start := time.Now()
	reply, err := publisher.Repeat(ctx, pub, f.wait.repeat, func(ctx context.Context) (*publisher.Msg, error) {
		return pub.RequestMsg(ctx, request)
	})
	if errors.Is(err, context.Canceled) { // by the user; err may also wrap ErrNoResponders
		return context.Canceled
	}
	if err != nil {
		return f.endOfReplies(ctx, err, m.Subject, 0, 1)
	}
	return f.print(out, reply, start, time.Since(start))
}

// endOfReplies returns the error of the command after n replies, or nil if these are enough. err is the
// error that ended the loop over the replies, and ctx the context of that loop. want is the number of
// replies that the user asked for; 0 is all.
func (f *reqFlags) endOfReplies(ctx context.Context, err error, subject string, n, want int) error {
	timedOut := errors.Is(err, ctx.Err()) && context.Cause(ctx) == context.DeadlineExceeded
	switch {
	case errors.Is(err, publisher.ErrNoResponders):
		return &cli.StatusError{Status: cli.NoResponders, Err: fmt.Errorf("no responders: %s has no subscribers; 'vigil doctor SUBJECT' lists similar subscriptions", subject)}
	case !timedOut:
		return err
	case n == 0:
		return &cli.StatusError{Status: cli.Timeout, Err: fmt.Errorf("no reply on %s within %v (--timeout)", subject, f.wait.first)}
	case f.untilEmpty:
		return &cli.StatusError{Status: cli.Timeout, Err: fmt.Errorf("got %d replies on %s, none of them empty, then no other within %v (--reply-timeout)", n, subject, f.wait.further)}
	case want > 0:
		return &cli.StatusError{Status: cli.Timeout, Err: fmt.Errorf("got %d of %d replies on %s, then no other within %v (--reply-timeout)", n, want, subject, f.wait.further)}
	}
	return nil
}

// print prints a reply. start is when the request was sent, and took is the time until the reply arrived.
func (f *reqFlags) print(out *printer, reply *publisher.Msg, start time.Time, took time.Duration) error {
	if f.JSON {
		r := output.Record{Type: "reply", Time: start.Add(took), Subject: reply.Subject, Header: reply.Header, RTT: output.Millis(took)}
		r.SetPayload(reply.Data)
		out.line(string(output.Encode(r)))
	} else {
		f.printReplyInfo(reply, took)
		out.line(string(reply.Data))
	}
	if err := out.out.Flush(); err != nil {
		return fmt.Errorf("write a reply: %w", err)
	}
	return nil
}

// printReplyInfo prints the round-trip time and the headers of a reply to standard error, unless --raw
// is given.
func (f *reqFlags) printReplyInfo(reply *publisher.Msg, took time.Duration) {
	if f.raw {
		return
	}
	f.PrintNote(time.Now(), fmt.Sprintf("reply in %.3f ms", *output.Millis(took)))
	var keys []string
	for key := range reply.Header {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	for _, key := range keys {
		for _, value := range reply.Header[key] {
			f.Console.Println(key + ": " + value)
		}
	}
}
