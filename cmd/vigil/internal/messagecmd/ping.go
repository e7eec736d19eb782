package messagecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"vigil/cmd/vigil/internal/connect"
	"vigil/cmd/vigil/internal/output"
	"vigil/internal/cli"
	"vigil/subscriber"
)

// pingFlags are the flags of vigil ping.
type pingFlags struct {
	connect.Flags
	count    int
	interval time.Duration
	timeout  time.Duration
}

// Ping returns the command vigil ping.
func Ping() *cobra.Command {
	var f pingFlags
	cmd := &cobra.Command{
		Use:     "ping",
		Aliases: []string{"rtt"},
		Short:   "Measure round-trip times to the broker, and show the connection's state",
		Long: `Send PINGs to the broker and print the round-trip time of each. On Linux, the
kernel's own round-trip time (TCP_INFO) is printed as well: if a PING takes much
longer, the broker or this process is slow, not the network. "retransmitted" is the
number of TCP segments that were sent again because of packet loss.

If the connection is lost, the command reports it on standard error, reconnects and
continues. Exit status 3 means that no PING was answered.`,
		Example: `  vigil ping
  vigil ping --count 5 --interval 100ms --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context()) },
	}
	f.Register(cmd)
	f.RegisterJSON(cmd)
	flags := cmd.Flags()
	flags.IntVarP(&f.count, "count", "c", 0, "exit after this many PINGs; 0 is no limit")
	flags.VarP(cli.Time(&f.interval, time.Second), "interval", "i", "time between PINGs")
	flags.Var(cli.Time(&f.timeout, 5*time.Second), "timeout", "how long to wait for each PONG")
	return cmd
}

// maxPingTimes limits the memory of a long run: the summary uses only the latest maxPingTimes round-trip
// times.
const maxPingTimes = 1 << 20

// run sends PINGs until --count is reached or ctx is done, and prints a summary.
func (f *pingFlags) run(ctx context.Context) error {
	if f.count < 0 || f.interval < 0 || f.timeout <= 0 {
		return cli.Usagef("want 0 or more for --count and --interval, and more than 0 for --timeout")
	}
	conn, err := f.Connector()
	if err != nil {
		return err
	}
	sub, err := conn.Subscriber(ctx, "vigil ping")
	if err != nil {
		return err
	}
	defer sub.Close()
	var sum pingStats
	ticker := time.NewTicker(max(f.interval, time.Nanosecond)) // NewTicker panics for 0
	defer ticker.Stop()
	for sum.sent != f.count || f.count == 0 {
		if sum.sent > 0 {
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			break
		}
		if err := f.ping(ctx, sub, &sum); err != nil {
			return err
		}
	}
	if err := f.summarize(&sum, sub.Status()); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(sum.times) == 0 {
		return &cli.StatusError{Status: cli.Timeout, Err: fmt.Errorf("none of %d PINGs was answered", sum.sent)}
	}
	return nil
}

// ping sends a PING, waits for the PONG and prints the round-trip time or the error.
func (f *pingFlags) ping(ctx context.Context, sub *subscriber.Subscriber, sum *pingStats) error {
	pongCtx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	start := time.Now()
	err := sub.Flush(pongCtx)
	took := time.Since(start)
	if ctx.Err() != nil {
		return nil // interrupted; do not count this PING
	}
	sum.add(took, err)
	s := sub.Status()
	if f.JSON {
		r := output.Record{Type: "ping", Time: start, Seq: sum.sent, Server: s.Server, State: s.State.String()}
		if err == nil {
			r.RTT = output.Millis(took)
		} else {
			r.Error = pingError(err)
		}
		r.SetTCP(s.TCP)
		return output.PrintLine(string(output.Encode(r)))
	}
	return output.PrintLine(pingLine(sum.sent, took, err, s))
}

// pingLine formats the result of one PING.
func pingLine(seq int, took time.Duration, err error, s subscriber.Status) string {
	var b strings.Builder
	fmt.Fprintf(&b, "seq=%d ", seq)
	if err != nil {
		fmt.Fprintf(&b, "no answer: %s", pingError(err))
	} else {
		fmt.Fprintf(&b, "rtt=%.3f ms", *output.Millis(took))
	}
	if s.TCP.Known {
		fmt.Fprintf(&b, " kernel=%.3f ms retransmitted=%d", *output.Millis(s.TCP.RTT), s.TCP.Resent)
	}
	fmt.Fprintf(&b, " %v", s.State)
	return b.String()
}

// pingError describes briefly why there was no PONG.
func pingError(err error) string {
	if lost, ok := errors.AsType[*subscriber.InterruptedError](err); ok {
		return "connection lost: " + lost.Loss.Cause.String()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "timeout"
	}
	return cli.Text(err)
}

// summarize prints the results of all PINGs.
func (f *pingFlags) summarize(sum *pingStats, s subscriber.Status) error {
	r := sum.record()
	r.Server, r.State = s.Server, s.State.String()
	r.SetTCP(s.TCP)
	if f.JSON {
		return output.PrintLine(string(output.Encode(r)))
	}
	text := fmt.Sprintf("\n%s: %d PINGs, %d answered, %.1f %% lost", r.Server, r.Pings, *r.Answered, *r.Loss)
	if r.Min != nil {
		text += fmt.Sprintf("\nrtt min/avg/p50/p99/max = %.3f/%.3f/%.3f/%.3f/%.3f ms", *r.Min, *r.Avg, *r.P50, *r.P99, *r.Max)
	}
	if s.TCP.Known {
		text += fmt.Sprintf("\nkernel's rtt %.3f ms, %d of %d segments retransmitted", *r.KernelRTT, *r.Resent, r.Sent)
	}
	if version := s.TLS; version != "" {
		text += "\n" + version
	}
	return output.PrintLine(text)
}

// pingStats collects the results of all PINGs.
type pingStats struct {
	sent, answered int
	times          []time.Duration // round-trip times: a ring buffer with the latest maxPingTimes
}

// add adds the result of one PING. err is not nil if there was no PONG.
func (p *pingStats) add(took time.Duration, err error) {
	p.sent++
	if err != nil {
		return
	}
	if len(p.times) < maxPingTimes {
		p.times = append(p.times, took)
	} else {
		p.times[p.answered%maxPingTimes] = took
	}
	p.answered++
}

// record returns the summary.
func (p *pingStats) record() output.Record {
	r := output.Record{Type: "summary", Pings: p.sent, Answered: new(p.answered), Loss: new(0.0)}
	if p.sent > 0 {
		*r.Loss = 100 * float64(p.sent-p.answered) / float64(p.sent)
	}
	if len(p.times) == 0 {
		return r
	}
	sorted := slices.Sorted(slices.Values(p.times))
	sum := time.Duration(0)
	for _, t := range sorted {
		sum += t
	}
	// percentile returns the smallest measured time that is at least as long as p percent of all times
	// (the nearest-rank method). Adding 99 rounds up.
	percentile := func(p int) *float64 { return output.Millis(sorted[(len(sorted)*p+99)/100-1]) }
	r.Min, r.Max, r.Avg = output.Millis(sorted[0]), output.Millis(sorted[len(sorted)-1]), output.Millis(sum/time.Duration(len(sorted)))
	r.P50, r.P99 = percentile(50), percentile(99)
	return r
}
