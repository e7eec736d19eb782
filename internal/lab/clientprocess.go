package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/lab/fault"
)

// ContendCommand is the hidden command of the lab's program that runs one client. Its arguments
// are the client's name, the addresses of its servers, separated by commas, and, if it publishes,
// the subject and the time between two messages.
const ContendCommand = "contend"

// publishSize is the size of the messages that clients publish.
const publishSize = 16 << 10

// Contend runs the client that the arguments of [ContendCommand] name, until the process receives
// a signal to end or loses its parent. It writes a line to stdout once the subscription is in
// effect. It writes each [Event] of the client as a line of JSON to stderr.
func Contend(args []string, stdout, stderr io.Writer) error {
	c, err := findContender(args[0], slices.Concat(ForMatrix(), ForIncident(), ForIdle(), []Contender{QueueMember()}))
	if err != nil {
		return err
	}
	if c.Join == nil {
		return fmt.Errorf("lab: contend: %s is a separate program; the lab starts it directly", c.Name)
	}
	return RunClient(c, args[1:], stdout, stderr)
}

// RunClient is like [Contend], for a client that Contend does not know by name. args are the arguments after the name.
func RunClient(c Contender, args []string, stdout, stderr io.Writer) error {
	addrs, subject, interval := args[0], "", time.Duration(0)
	if len(args) == 3 {
		subject = args[1]
		var err error
		if interval, err = time.ParseDuration(args[2]); err != nil || interval <= 0 {
			return fmt.Errorf("lab: contend: publish every %q: want a time", args[2])
		}
	}
	fault.ExitWithParent()
	running, stop := fault.UntilTerminated()
	defer stop()
	meter := NewPauseMeter()
	defer meter.Close()
	reports := NewReporter(stderr, meter)
	starting, cancel := context.WithTimeout(context.Background(), StartTimeout)
	defer cancel()
	client, err := c.Join(starting, JoinConfig{Addr: addrs, Security: SecurityFromEnv(), Report: reports.Report, Publishes: subject != ""})
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(stdout, "ready"); err != nil {
		return fmt.Errorf("lab: contend: tell: %w", err)
	}
	var published atomic.Int64
	finished := make(chan struct{})
	// This goroutine ends when the client is closed. If a write of the client blocks because the socket's buffer is full,
	// the goroutine ends with the process.
	go func() {
		defer close(finished)
		if subject != "" {
			publish(running, client, subject, interval, &published)
		}
		<-running.Done()
		client.Close()
	}()
	<-running.Done() // until then, the client receives and publishes
	select {
	case <-finished:
	case <-time.After(settleTime):
	}
	reports.Report(Event{Kind: EventPublished, N: int(published.Load())})
	return nil
}

// Reporter writes events as lines of JSON. The lab's process reads them with a [Record].
type Reporter struct {
	meter *PauseMeter // measures the pauses of this process; may be nil

	mu  sync.Mutex
	out *json.Encoder // guarded by mu
}

// NewReporter returns a reporter that writes to out. meter may be nil.
func NewReporter(out io.Writer, meter *PauseMeter) *Reporter {
	return &Reporter{out: json.NewEncoder(out), meter: meter}
}

// Report writes an event that happens now. It ignores write errors: they mean that the lab's process has ended, and then
// this process ends, too.
func (r *Reporter) Report(e Event) {
	e.At = time.Now().UnixNano()
	if e.Kind == EventLost {
		e.Paused = int64(r.meter.pausedBefore(e))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.out.Encode(e)
}

// publish publishes a numbered message every interval until ctx ends. If the client returns an error, the next message
// has the same number. published counts the messages that the client accepted.
func publish(ctx context.Context, c Client, subject string, interval time.Duration, published *atomic.Int64) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var data []byte
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		data = AppendNumber(data[:0], int(published.Load()), publishSize)
		if c.Publish(ctx, subject, data) == nil {
			published.Add(1)
		}
	}
}
