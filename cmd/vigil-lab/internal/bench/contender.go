package bench

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab/fault"
)

// Kind is the kind of a contender. It decides which scenarios measure the contender, and which protocol the load
// generator uses.
type Kind int

// The kinds of contenders.
const (
	NATS    Kind = iota // a NATS broker
	Bytes               // the relay, which copies any bytes
	Client              // a client library, which connects to the first contender, a NATS broker
	Herding             // thousands of clients that reconnect at the same time; see Contender.Broker
	Streams             // a NATS broker with JetStream
)

// dialect returns the protocol between the load generator and a contender of this kind.
func (k Kind) dialect() load.Dialect {
	if k == Bytes {
		return load.Relay{}
	}
	return load.NATS{}
}

// Options configure a contender's process.
type Options struct {
	// Secure makes the broker require TLS.
	Secure bool
	// WebSocket makes the broker print its URL for WebSocket clients.
	WebSocket bool
	// CPUProfile is the file for a CPU profile of the whole process. Empty means no profile.
	CPUProfile string
	// StoreDir is the directory for the broker's streams. Empty means no streams.
	StoreDir string
	// Role is the task of a client, such as [RoleRequest], and Broker the URL of its broker.
	Role, Broker string
	// The other options are for the kind [Herding]. Clients is the number of clients. Their broker listens on
	// Address; empty means any free port on loopback. If Starved is set, the broker gets little CPU time.
	Clients int
	Address string
	Starved bool
}

// Contender is a broker or a client library to measure.
type Contender struct {
	Name string
	Kind Kind
	// Command returns the command that starts the contender. The process prints its URL as soon as it listens.
	Command func(Options) fault.Command
	// Broker is for the kind Herding. It returns the command that starts the broker of the clients.
	Broker func(Options) fault.Command
	// Roles are the values of Options.Role that a client supports. nil means all.
	Roles []string
	// Identifies is true for a client that adds a Nats-Msg-Id header with a rising ID to every message.
	Identifies bool
}

// target is a running contender.
type target struct {
	process *fault.Process
	dialect load.Dialect
	addr    string
	broker  string // for a client: the address of its broker
	meter   meter

	role       string // Options.Role
	identifies bool   // Contender.Identifies
}

// start starts a contender and waits until it listens.
func (c Contender) start(ctx context.Context, o Options) (*target, error) {
	p, err := startProcess(ctx, c.Command(o))
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(p.URL())
	if err != nil || u.Host == "" {
		p.Kill()
		return nil, fmt.Errorf("it printed %q, which is not a URL", p.URL())
	}
	addr := u.Host
	if o.WebSocket {
		addr = p.URL()
	}
	t := &target{process: p, dialect: c.Kind.dialect(), addr: addr, meter: meter{p.PID()}, role: o.Role, identifies: c.Identifies}
	if o.Broker != "" {
		broker, err := url.Parse(o.Broker)
		if err != nil {
			p.Kill()
			return nil, fmt.Errorf("broker: %w", err)
		}
		t.broker = broker.Host
	}
	return t, nil
}

// stop ends the process. If the process writes a CPU profile, stop first waits until the profile is complete.
func (t *target) stop(o Options) error {
	defer t.process.Kill()
	if o.CPUProfile == "" {
		return nil
	}
	if err := t.process.Terminate(); err != nil {
		return fmt.Errorf("profile: %w", err)
	}
	timer := time.NewTimer(load.SetupTimeout)
	defer timer.Stop()
	select {
	case <-t.process.Done():
		if err := t.process.Err(); err != nil {
			return fmt.Errorf("profile: %w", err)
		}
		return nil
	case <-timer.C:
		return fmt.Errorf("profile: the broker did not end within %v", load.SetupTimeout)
	}
}
