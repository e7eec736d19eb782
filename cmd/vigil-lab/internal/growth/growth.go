// Package growth measures whether an operation costs more if the broker stores more. Each operation is measured at two
// sizes, with Vigil's broker and with nats-server.
package growth

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// Operation is what a client does while the broker holds much data.
type Operation struct {
	Name, About string
	// Size is the smaller number of stored messages, keys, consumers or members. The larger one is ten times as much.
	Size int
	// store fills the broker. Then the broker starts again. nats-server runs without syncs until then, to save time.
	store func(*session, int) error
	// prepare runs after that start. It may be nil.
	prepare func(*session, int) error
	// run is the measured operation. If it is nil, the start is measured, after the broker was killed.
	run func(*session, int) error
}

// factor is the ratio of the two sizes.
const factor = 10

// Cost is the CPU time that a broker needs for an operation.
type Cost struct {
	Operation string  `json:"operation"`
	Broker    string  `json:"broker"`
	Size      int     `json:"size"`
	SmallMS   float64 `json:"small_ms"` // with Size
	LargeMS   float64 `json:"large_ms"` // with ten times as much
}

// Growth returns by which factor the cost grows. A cost below the constant noise is rounded up to it.
func (c Cost) Growth() float64 { return max(c.LargeMS, noise) / max(c.SmallMS, noise) }

// noise is the CPU time that a broker may need for other things, in milliseconds.
const noise = 20

// Growth measures operations.
type Growth struct {
	// Operations are the names of the operations to measure. nil means all.
	Operations []string
	// StoreDir is the directory for the brokers' streams. "" is the system's temporary directory.
	StoreDir string
}

// Check returns an error if an operation does not exist.
func (g Growth) Check() error {
	for _, name := range g.Operations {
		if !slices.ContainsFunc(Operations(), func(op Operation) bool { return op.Name == name }) {
			return fmt.Errorf("operation %q does not exist", name)
		}
	}
	return nil
}

// Length returns about how long Run takes.
func (g Growth) Length() time.Duration {
	n := len(g.Operations)
	if n == 0 {
		n = len(Operations())
	}
	return time.Duration(n) * 12 * time.Second
}

// Run measures the operations. For each, it returns the cost of Vigil's broker and then that of nats-server.
func (g Growth) Run(ctx context.Context) (costs []Cost, err error) {
	for _, op := range Operations() {
		if len(g.Operations) > 0 && !slices.Contains(g.Operations, op.Name) {
			continue
		}
		for _, broker := range lab.Brokers() {
			c := Cost{Operation: op.Name, Broker: broker, Size: op.Size}
			for _, m := range []struct {
				size   int
				result *float64
			}{{op.Size, &c.SmallMS}, {factor * op.Size, &c.LargeMS}} {
				cost, err := g.measure(ctx, op, broker, m.size)
				if err != nil {
					return costs, fmt.Errorf("growth: %s with %d on %s: %w", op.Name, m.size, broker, err)
				}
				*m.result = float64(cost.Microseconds()) / 1000
			}
			costs = append(costs, c)
		}
	}
	return costs, nil
}

// session is a running broker, and a connection to it.
type session struct {
	ctx     context.Context
	process *fault.Process
	nc      *nats.Conn
	js      jetstream.JetStream
}

// Limits for one measurement.
const (
	startTimeout = time.Minute
	stopTimeout  = time.Minute
)

// start starts a broker and connects to it.
func start(ctx context.Context, broker, store string, sync bool) (*session, error) {
	command := fault.Command{Args: []string{lab.ServeCommand, broker, "127.0.0.1:0", "--" + lab.StoreFlag, store}}
	if sync {
		command.Args = append(command.Args, "--"+lab.SyncFlag)
	}
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	p, err := fault.StartProcess(starting, command)
	if err != nil {
		return nil, err
	}
	nc, err := nats.Connect(p.URL(), nats.Timeout(startTimeout))
	if err != nil {
		p.Kill()
		return nil, err
	}
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(4000), jetstream.WithDefaultTimeout(startTimeout))
	if err == nil {
		_, err = js.AccountInfo(ctx) // answered when the broker has loaded its streams
	}
	if err != nil {
		nc.Close()
		p.Kill()
		return nil, err
	}
	return &session{ctx, p, nc, js}, nil
}

// stop ends the broker, and waits until it has written everything.
func (s *session) stop() error {
	s.nc.Close()
	defer s.process.Kill()
	if err := s.process.Terminate(); err != nil {
		return err
	}
	select {
	case <-s.process.Done():
		return nil
	case <-time.After(stopTimeout):
		return fmt.Errorf("the broker did not end within %v", stopTimeout)
	}
}

// kill ends the broker at once.
func (s *session) kill() { s.nc.Close(); s.process.Kill() }

// cpu returns the CPU time of the broker so far.
func (s *session) cpu() (time.Duration, error) {
	t, ok := fault.CPUTime(s.process.PID())
	if !ok {
		return 0, errors.New("the CPU time of another process is not known on this system; run this command on Linux, such as in a container")
	}
	return t, nil
}

// measure returns the CPU time for one operation at one size.
func (g Growth) measure(ctx context.Context, op Operation, broker string, size int) (cost time.Duration, err error) {
	err = inSession(ctx, g.StoreDir, op, broker, size, func(s *session) error {
		var before time.Duration
		if op.run != nil {
			if before, err = s.cpu(); err != nil {
				return err
			}
			if err := op.run(s, size); err != nil {
				return err
			}
		}
		after, err := s.cpu()
		cost = after - before
		return err
	})
	return cost, err
}

// inSession fills and prepares a broker for an operation, and calls f. The streams are in a new directory in storeDir.
func inSession(ctx context.Context, storeDir string, op Operation, broker string, size int, f func(*session) error) (err error) {
	dir, err := os.MkdirTemp(storeDir, "vigil-growth-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if op.store != nil {
		s, err := start(ctx, broker, dir, false)
		if err != nil {
			return err
		}
		if err := op.store(s, size); err != nil {
			s.kill()
			return fmt.Errorf("store: %w", err)
		}
		if op.run == nil {
			s.kill()
		} else if err := s.stop(); err != nil {
			return err
		}
	}
	s, err := start(ctx, broker, dir, true)
	if err != nil {
		return err
	}
	defer s.kill()
	if op.prepare != nil {
		if err := op.prepare(s, size); err != nil {
			return fmt.Errorf("prepare: %w", err)
		}
	}
	return f(s)
}
