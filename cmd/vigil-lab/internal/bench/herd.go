package bench

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab/fault"
)

// A herd is thousands of clients whose broker is killed and started again. All of them reconnect at the same time.

const (
	// herdSize is the default number of clients.
	herdSize = 2000
	// herdDowntime is the time between the end of the broker and its next start.
	herdDowntime = time.Second
	// herdTimeout is how long all clients together may take to connect, and later to reconnect. If some have not
	// reconnected by then, Herd.Back has the number of clients that have.
	herdTimeout = 2 * time.Minute
	// herdPollInterval is the interval at which the bench reads how many clients are connected. It does not limit the
	// accuracy, because the process with the clients measures when each of them connects.
	herdPollInterval = 100 * time.Millisecond
	// starvedCPUs is the CPU limit for a starved broker together with the busy processes that [fault.Process.Starve]
	// starts. The broker gets half of it, a fifth of a CPU.
	starvedCPUs = 0.4
)

// Herd has the result for clients that reconnected after their broker was killed.
type Herd struct {
	Clients int `json:"clients"`
	Back    int `json:"back"` // how many of them have reconnected
	// Orderly is how long the clients took to connect at the beginning, 100 at a time, in seconds.
	Orderly float64 `json:"orderly_s"`
	// Half, Most and All are the times until half, 99 % and all of the clients had reconnected, in seconds since the new
	// broker listened. nil means that this share of the clients was not reached.
	Half *float64 `json:"half_s"`
	Most *float64 `json:"p99_s"`
	All  *float64 `json:"all_s"`
	// Skipped is the reason why the reconnect was not measured. It is empty if it was measured.
	Skipped string `json:"skipped,omitempty"`
}

// herdRound has the state of one round: the broker is killed once, and its clients reconnect.
type herdRound struct {
	contender Contender
	options   Options
	broker    *fault.Process
	control   *worker.Control // connection to the process that runs the clients
}

// playHerd runs a round of a contender of the kind [Herding]: its clients connect, their broker is killed, and it starts
// again.
func (c Contender) playHerd(ctx context.Context, o Options, timing timing) (sample, error) {
	s := noSample()
	o.Clients = min(timing.herd, descriptors()-spareDescriptors)
	r := &herdRound{contender: c, options: o}
	defer r.killBroker()
	err := r.play(ctx, &s)
	if missing, ok := errors.AsType[*fault.UnsupportedError](err); ok {
		s.herd = &Herd{Clients: o.Clients, Skipped: missing.Error()}
		return s, nil
	}
	return s, err
}

// play runs the round and sets its results in s.
func (r *herdRound) play(ctx context.Context, s *sample) error {
	if _, err := r.startBroker(ctx); err != nil {
		return err
	}
	clients, err := startProcess(ctx, r.contender.Command(r.options))
	if err != nil {
		return fmt.Errorf("clients: %w", err)
	}
	defer clients.Kill()
	// The timeout is long: thousands of busy clients may leave the process little time to answer.
	if r.control, err = worker.Dial(ctx, hostOf(clients), herdTimeout); err != nil {
		return err
	}
	defer r.control.Close()
	first, err := r.awaitConnected(ctx)
	if err != nil {
		return err
	}
	if first.Connected < r.options.Clients {
		s.herd = &Herd{Clients: r.options.Clients, Skipped: fmt.Sprintf(
			"only %d of %d clients connected within %.0f s, so the broker was not killed", first.Connected, r.options.Clients, herdTimeout.Seconds())}
		return nil
	}
	// Kill the broker and start it again. The clients measure the time until they have reconnected.
	if _, err := r.control.Ask(worker.Reset); err != nil {
		return err
	}
	reset := time.Now()
	r.killBroker()
	if err := fault.Wait(ctx, herdDowntime); err != nil {
		return err
	}
	up, err := r.startBroker(ctx)
	if err != nil {
		return fmt.Errorf("start the broker again: %w", err)
	}
	last, err := r.awaitConnected(ctx)
	if err != nil {
		return err
	}
	s.size = float64(r.options.Clients)
	s.herd = newHerd(r.options.Clients, first, last, up.Sub(reset))
	if used, ok := (meter{r.broker.PID()}).cpu(); ok && last.Connected > 0 {
		s.cpu = micros(used) / float64(last.Connected)
	}
	s.peak = meter{r.broker.PID()}.peak()
	return nil
}

// startBroker starts the broker, the second time at the same address. up is the time when the broker began to listen.
func (r *herdRound) startBroker(ctx context.Context) (up time.Time, err error) {
	for begun := time.Now(); ; {
		r.broker, err = startProcess(ctx, r.contender.Broker(r.options))
		if err == nil {
			break
		}
		// Try again if the broker needs the same address as before: a client that tries to connect may use the port for a
		// moment.
		if r.options.Address == "" || ctx.Err() != nil || time.Since(begun) > load.SetupTimeout {
			return up, fmt.Errorf("broker: %w", err)
		}
	}
	up = time.Now()
	r.options.Broker, r.options.Address = r.broker.URL(), hostOf(r.broker)
	if r.options.Starved {
		_, err = r.broker.Starve(starvedCPUs) // in effect until the broker ends
	}
	return up, err
}

// killBroker kills the broker, if it was started.
func (r *herdRound) killBroker() {
	if r.broker != nil {
		r.broker.Kill()
	}
}

// awaitConnected waits until all clients are connected, or for herdTimeout.
func (r *herdRound) awaitConnected(ctx context.Context) (worker.Report, error) {
	for begun := time.Now(); ; {
		now, err := r.control.Ask(worker.Query)
		if err != nil || now.Connected == r.options.Clients || time.Since(begun) > herdTimeout {
			return now, err
		}
		if err := fault.Wait(ctx, herdPollInterval); err != nil {
			return now, err
		}
	}
}

// newHerd returns the result for n clients. first is their report after they had connected, and last their report after
// they had reconnected. The clients count times from the last reset; up is the time from that reset until the new broker
// listened.
func newHerd(n int, first, last worker.Report, up time.Duration) *Herd {
	since := func(us float64) *float64 {
		if us == 0 {
			return nil
		}
		return new(roundValue(max(us/1e6-up.Seconds(), 0)))
	}
	return &Herd{
		Clients: n, Back: last.Connected, Orderly: roundValue(first.All / 1e6),
		Half: since(last.Half), Most: since(last.Most), All: since(last.All),
	}
}

// String describes the result, such as "…; half back after 1.2 s, 3.1 ×; …". The factor is the time divided by Orderly.
func (h Herd) String() string {
	if h.Skipped != "" {
		return "not measured: " + h.Skipped
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%d clients connect in %s s, 100 at a time", h.Clients, short(h.Orderly))
	if h.Back < h.Clients {
		fmt.Fprintf(&text, "; of them %d were back after %.0f s", h.Back, herdTimeout.Seconds())
	}
	for _, part := range []struct {
		name string
		at   *float64
	}{{"half", h.Half}, {"99 %", h.Most}, {"all", h.All}} {
		if part.at != nil {
			fmt.Fprintf(&text, "; %s back after %s s, %s ×", part.name, short(*part.at), short(*part.at/h.Orderly))
		}
	}
	return text.String()
}

// startProcess starts a process that must print its URL within load.SetupTimeout.
func startProcess(ctx context.Context, c fault.Command) (*fault.Process, error) {
	starting, cancel := context.WithTimeout(ctx, load.SetupTimeout)
	defer cancel()
	return fault.StartProcess(starting, c)
}

// hostOf returns host and port of a process's URL, or "" if it has none.
func hostOf(p *fault.Process) string {
	u, err := url.Parse(p.URL())
	if err != nil {
		return ""
	}
	return u.Host
}

// herdTime returns about how long a round of [HerdScenario] takes.
func herdTime(t timing) time.Duration {
	return herdDowntime + 3*time.Second + time.Duration(t.herd)*time.Millisecond
}
