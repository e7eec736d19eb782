package experiments

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/nats-io/nats.go"

	"vigil/cmd/vigil-lab/internal/report"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Reboot compares servers whose host loses power, and starts again. Their subscribers are nats.go with its defaults.
type Reboot struct {
	Off time.Duration // how long the host is off
	// Subscribers connect a second apart, and are then idle. Go sends a keep-alive probe every 15 s, which ends a stale
	// connection once the host is back. So 15 subscribers cover its whole period.
	Subscribers int
}

// DefaultReboot is the run of vigil-lab reboot.
var DefaultReboot = Reboot{Off: 30 * time.Second, Subscribers: 15}

const (
	rebootSettleTime = 3 * time.Second // for the server's first PINGs, and for the wake file
	rebootInterval   = 20 * time.Millisecond
	rebootTimeout    = 2 * time.Minute
)

// Length is roughly how long the run takes.
func (r Reboot) Length() time.Duration {
	return time.Duration(r.Subscribers)*time.Second + rebootSettleTime + r.Off + 17*time.Second
}

// RebootResult has the times from the start of a server until its subscribers received a message.
type RebootResult struct {
	Broker   string  `json:"broker"`
	WakeFile bool    `json:"wake_file"`
	Median   float64 `json:"median_deaf_s"`
	Longest  float64 `json:"max_deaf_s"`
}

// Run returns a result for each server. This process must have been started by fault.RunIsolated.
func (r Reboot) Run(ctx context.Context) ([]*RebootResult, error) {
	dir, err := os.MkdirTemp("", "vigil-reboot-")
	if err != nil {
		return nil, fmt.Errorf("lab: reboot: %w", err)
	}
	defer os.RemoveAll(dir)
	all := []*RebootResult{{Broker: lab.NATSServer}, {Broker: lab.Vigil}, {Broker: lab.Vigil, WakeFile: true}}
	return all, fault.Each(all, func(result *RebootResult) error {
		server := fault.Command{Args: []string{lab.ServeCommand, result.Broker, fault.AddrPlaceholder}}
		if result.WakeFile {
			server.Args = append(server.Args, "--"+lab.WakeFlag, filepath.Join(dir, "clients"))
		}
		deaf, err := r.play(ctx, server)
		if err != nil {
			return fmt.Errorf("lab: reboot %s: %w", result.name(), err)
		}
		result.Median = deaf[len(deaf)/2].Seconds()
		result.Longest = deaf[len(deaf)-1].Seconds()
		return nil
	})
}

// play returns the time of each subscriber, in ascending order.
func (r Reboot) play(ctx context.Context, server fault.Command) (deaf []time.Duration, err error) {
	site, err := fault.NewSite(fault.PacketsDropped)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	if _, err := site.Start(ctx, server); err != nil {
		return nil, err
	}
	firstMessages := make(chan *nats.Msg, r.Subscribers)
	for range r.Subscribers {
		nc, err := nats.Connect(site.Addr())
		if err != nil {
			return nil, err
		}
		defer nc.Close()
		if err := subscribeOnce(nc, firstMessages); err != nil {
			return nil, err
		}
		if err := fault.Wait(ctx, time.Second); err != nil {
			return nil, err
		}
	}
	if err := r.reboot(ctx, site, server); err != nil {
		return nil, err
	}
	return r.publishUntilReceived(ctx, site.Addr(), firstMessages)
}

func subscribeOnce(nc *nats.Conn, messages chan *nats.Msg) error {
	sub, err := nc.ChanSubscribe(lab.Subject, messages)
	if err != nil {
		return err
	}
	return sub.AutoUnsubscribe(1)
}

func (r Reboot) reboot(ctx context.Context, site *fault.Site, server fault.Command) error {
	if err := fault.Wait(ctx, rebootSettleTime); err != nil {
		return err
	}
	if err := site.Vanish(); err != nil {
		return err
	}
	if err := fault.Wait(ctx, r.Off); err != nil {
		return err
	}
	if err := site.Restore(); err != nil {
		return err
	}
	_, err := site.Start(ctx, server)
	return err
}

func (r Reboot) publishUntilReceived(ctx context.Context, addr string, firstMessages <-chan *nats.Msg) ([]time.Duration, error) {
	started := time.Now()
	nc, err := nats.Connect(addr)
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	ctx, cancel := context.WithTimeout(ctx, rebootTimeout)
	defer cancel()
	var deaf []time.Duration
	for ticks := time.Tick(rebootInterval); len(deaf) < r.Subscribers; {
		select {
		case <-firstMessages:
			deaf = append(deaf, time.Since(started).Round(time.Millisecond))
		case <-ticks:
			if err := nc.Publish(lab.Subject, nil); err != nil {
				return nil, err
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("only %d of %d subscribers receive again: %w", len(deaf), r.Subscribers, ctx.Err())
		}
	}
	return deaf, nil
}

func (r *RebootResult) name() string {
	switch {
	case r.WakeFile:
		return "vigil broker --wake_file"
	case r.Broker == lab.Vigil:
		return "vigil broker"
	}
	return r.Broker
}

// WriteReboot writes the results as a table.
func WriteReboot(w io.Writer, results []*RebootResult) {
	fmt.Fprintln(w, "Time from the server's start until unchanged nats.go receives again:")
	t := report.NewNumberTable("server", "median", "longest")
	for _, r := range results {
		t.AppendRow(table.Row{r.name(), fmt.Sprintf("%.1f s", r.Median), fmt.Sprintf("%.1f s", r.Longest)})
	}
	report.WriteNumberTable(w, t)
}
