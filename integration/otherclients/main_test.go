//go:build slow

package otherclients_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

// brokerEnv makes this binary run the broker with this name.
const brokerEnv = "VIGIL_FOREIGN_BROKER"

// patience limits the wait for events that must happen.
const patience = testenv.Patience

func TestMain(m *testing.M) {
	if name := os.Getenv(brokerEnv); name != "" {
		if err := lab.Serve(name, os.Args[1], lab.ServeOptions{}, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	testenv.SideBySide(8)
	status := m.Run()
	commands.Remove()
	if err := removeModules(); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		status = 1
	}
	if status == 0 {
		if err := testenv.FindLeaks(); err != nil {
			fmt.Fprintln(os.Stderr, "FAIL:", err)
			status = 1
		}
	}
	os.Exit(status)
}

// process is a broker in its own process, which can be killed.
type process struct {
	name string
	addr string
	proc *fault.Process
}

func startBroker(t *testing.T, name string) *process {
	t.Helper()
	p := &process{name: name, addr: "127.0.0.1:0"}
	p.start(t)
	return p
}

// start starts the broker, the next times at the same address.
func (p *process) start(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	proc, err := fault.StartProcess(ctx, fault.Command{Args: []string{p.addr}, Env: []string{brokerEnv + "=" + p.name}})
	testenv.Must(t, err)
	t.Cleanup(proc.Kill)
	p.proc, p.addr = proc, strings.TrimPrefix(proc.URL(), "nats://")
}

func (p *process) url() string { return "nats://" + p.addr }

// each runs f with both brokers, in parallel with other tests.
func each(t *testing.T, f func(t *testing.T, b *process)) {
	t.Parallel()
	for _, name := range lab.Brokers() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t, startBroker(t, name))
		})
	}
}

// dial connects nats.go. An asynchronous error fails the test, unless the test sets its own ErrorHandler.
func (p *process) dial(t *testing.T, opts ...nats.Option) *nats.Conn {
	t.Helper()
	opts = append([]nats.Option{nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		t.Errorf("nats.go: asynchronous error: %v", err)
	})}, opts...)
	nc, err := nats.Connect(p.url(), append([]nats.Option{nats.Timeout(patience)}, opts...)...)
	testenv.Must(t, err)
	closed := nc.StatusChanged(nats.CLOSED)
	t.Cleanup(func() {
		if !nc.IsClosed() {
			nc.Close()
			testenv.Await(t, "the end of a connection", closed)
		}
	})
	return nc
}

// settle waits until all messages that from has published have arrived at the others. A publisher gets its PONG after
// the broker has routed its messages, and a subscriber gets its PONG after its messages.
func settle(t *testing.T, from *nats.Conn, to ...*nats.Conn) {
	t.Helper()
	testenv.Must(t, from.Flush())
	for _, nc := range to {
		testenv.Must(t, nc.Flush())
	}
}

// drainAll returns the payloads that are queued in a synchronous subscription.
func drainAll(t *testing.T, s *nats.Subscription) (all []string) {
	t.Helper()
	n, _, err := s.Pending()
	testenv.Must(t, err)
	for range n {
		m, err := s.NextMsg(patience)
		testenv.Must(t, err)
		all = append(all, string(m.Data))
	}
	return all
}
