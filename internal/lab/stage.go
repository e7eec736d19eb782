package lab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"vigil/internal/lab/fault"
)

// Stage runs a broker, its clients and a feed of numbered messages, so that a fault can affect them. Each server and each
// client is a process, where possible in its own network namespace. Call Start, Play and Close.
type Stage struct {
	// Fixed after construction.
	Hosts  *Hosts
	Broker string // such as [Vigil], [NATSCluster], or a result of [Secured]
	// Pair adds a second server of the same kind, which is not in a cluster with the first one. The clients know its
	// address. The feed continues there when the first server fails.
	Pair    bool
	Clients []Contender
	Fault   Fault
	// Interval is the time between two messages of the feed, and Size their size in bytes. With Size 0, they are as small as
	// possible.
	Interval time.Duration
	Size     int
	// PublishEvery is the time between two messages of each client. 0 means that clients only
	// subscribe.
	PublishEvery time.Duration
	// JetStream turns JetStream on, even if no element of Clients needs it.
	JetStream bool
	// Dir is a directory for streams and for the certificates of [NewSecurity].
	Dir string
	// With LameDuck, the first server enters lame duck mode before it ends. With Routed, each client is behind a
	// router. With Relayed, the frames of each client pass a relay from the beginning. A fault that delays frames needs
	// this relay, and inserting it later would interrupt the link, for seconds on a busy machine.
	LameDuck, Routed, Relayed bool

	// Set by Start.
	Servers  []*Server        // the clients are connected to the first one
	Members  []*ClientProcess // one for each element of Clients
	Feed     *Feed
	Receiver *Receiver

	streamsDir string             // directory for the streams, which are still there after a server has restarted
	background sync.WaitGroup     // the feed
	stop       context.CancelFunc // ends the feed
}

// ClientProcess is a client of a [Stage].
type ClientProcess struct {
	Contender
	Host *fault.Host // nil in proxy mode
	Proc *fault.Process
	// VigilProxy is the process of "vigil proxy", on the same host. It is nil if the client connects directly.
	VigilProxy *fault.Process
	Record     *Record
	Trace      Trace // complete when Play returns
	// Repair ends a fault that affects only this client, such as a CPU limit. The fault sets it.
	Repair func() error
	// PacketsPerS and BytesPerS are the traffic of the client's host, set by CountTraffic.
	PacketsPerS, BytesPerS float64

	hostNumber int // see Hosts
}

// Start starts the servers, the feed and the clients, and waits until each client has received a
// message. The caller must call Close, even after an error.
func (s *Stage) Start(ctx context.Context) error {
	ctx, s.stop = context.WithCancel(ctx)
	if err := s.StartServers(ctx); err != nil {
		return err
	}
	feedAddr := s.Servers[0].Addr()
	if s.isCluster() {
		feedAddr = s.Servers[1].Addr() // the first server will fail
	}
	// The feed publishes unacknowledged messages again only if all clients read the stream. Other subscribers would
	// receive these messages late, or twice.
	stored := !slices.ContainsFunc(s.Clients, func(c Contender) bool { return !c.Streams })
	s.Feed = &Feed{Addr: feedAddr, Security: s.Security(), Interval: s.Interval, Size: s.Size, Stored: stored}
	s.Receiver = &Receiver{Addr: feedAddr, Security: s.Security()}
	if err := s.connectFeed(ctx); err != nil {
		return err
	}
	s.background.Go(func() { s.Feed.Run(ctx) })
	for _, c := range s.Clients {
		s.Members = append(s.Members, &ClientProcess{Contender: c, Record: NewRecord()})
	}
	return s.Each(func(c *ClientProcess) error {
		if err := s.startClient(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.Name, err)
		}
		return nil
	})
}

// needsStream reports whether the stage needs a JetStream stream.
func (s *Stage) needsStream() bool {
	return s.JetStream || slices.ContainsFunc(s.Clients, func(c Contender) bool { return c.Streams })
}

func (s *Stage) isCluster() bool {
	name, _ := Plain(s.Broker)
	return name == NATSCluster
}

// Security returns the certificates for the broker, or "" if it requires none. They are in s.Dir.
func (s *Stage) Security() Security {
	if _, secured := Plain(s.Broker); !secured {
		return ""
	}
	return Security(s.Dir)
}

// Login returns the login for the broker. Both strings are empty if it requires none.
func (s *Stage) Login() (user, password string) {
	if s.Security() == "" {
		return "", ""
	}
	return loginUser, loginPassword
}

// connectFeed connects the feed and the receiver.
func (s *Stage) connectFeed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*StartTimeout) // for two clients
	defer cancel()
	if err := keepConnecting(ctx, s.Feed.Connect); err != nil {
		return err
	}
	return keepConnecting(ctx, s.Receiver.Connect)
}

// keepConnecting calls connect until it succeeds or ctx ends. nats-server gives a login 2 s, which a busy machine can exceed.
func keepConnecting(ctx context.Context, connect func(context.Context) error) error {
	for {
		err := connect(ctx)
		if err == nil {
			return nil
		}
		ended := fault.Wait(ctx, 100*time.Millisecond)
		if ended != nil {
			return err
		}
	}
}

// retryTimeouts calls connect again after each timeout, until ctx ends: many processes start at the same time, and the
// broker may answer late. A longer timeout would also change how the client reconnects, which the lab measures.
func retryTimeouts[C any](ctx context.Context, connect func() (C, error)) (C, error) {
	type timeoutError interface {
		error
		Timeout() bool
	}
	for {
		client, err := connect()
		reason, ok := errors.AsType[timeoutError](err)
		if !ok || !reason.Timeout() || ctx.Err() != nil {
			return client, err
		}
	}
}

// startClient starts a client and waits until it receives messages.
func (s *Stage) startClient(ctx context.Context, c *ClientProcess) (err error) {
	if s.Hosts.Mode == fault.PacketsDropped {
		if err := s.Hosts.addHost(ctx, s.Servers[0].Host.Switch(), c, s.Routed); err != nil {
			return err
		}
		if err := s.addARP(c.Host); err != nil {
			return err
		}
		if s.Relayed {
			if err := c.Host.Impair(fault.Both, RelayedLink); err != nil {
				return err
			}
		}
	}
	starting, cancel := context.WithTimeout(ctx, c.startTimeout())
	defer cancel()
	if c.Contender.Start != nil {
		if err := c.Contender.Start(starting, s, c); err != nil {
			if c.VigilProxy != nil {
				return fmt.Errorf("%w; last lines of its proxy: %q", err, c.VigilProxy.LastWords())
			}
			return err
		}
		if c.Command != "" { // the user's program does not report the messages that it receives
			return nil
		}
		return c.Record.awaitFirst(ctx)
	}
	addrs := s.Servers[0].Addr()
	if s.Pair {
		addrs += "," + s.Servers[1].Addr()
	}
	command := fault.Command{Args: []string{ContendCommand, c.Name, addrs}, Env: s.Security().Env(), Host: c.Host, Stderr: c.Record}
	if s.PublishEvery > 0 {
		command.Args = append(command.Args, c.PublishesTo(), s.PublishEvery.String())
	}
	if c.Proc, err = fault.StartProcess(starting, command); err != nil {
		return err
	}
	return c.Record.awaitFirst(ctx)
}

// startTimeout returns how long the client may take to start and subscribe.
func (c *ClientProcess) startTimeout() time.Duration {
	if c.NATSJS != nil {
		// Node needs far more CPU time to start than a Go program. Then nats.js waits for 20 s before it reports a failed login.
		return 6 * StartTimeout
	}
	return 2 * StartTimeout
}

// Processes returns the client's process, and that of its proxy if it has one.
func (c *ClientProcess) Processes() []*fault.Process {
	if c.VigilProxy == nil {
		return []*fault.Process{c.Proc}
	}
	return []*fault.Process{c.Proc, c.VigilProxy}
}

// PublishesTo returns the subject to which the client publishes.
func (c *ClientProcess) PublishesTo() string { return publishPrefix + c.subjectToken() }

// subjectToken returns the client's name as a token of a subject.
func (c *ClientProcess) subjectToken() string {
	return strings.NewReplacer(".", "_", " ", "_", ">", "_", "*", "_").Replace(c.Name)
}

// PublishedLost returns how many messages did not arrive although the client had accepted them from its caller.
func (s *Stage) PublishedLost(c *ClientProcess) (int, error) {
	published := 0
	for _, e := range c.Record.Events() {
		if e.Kind == EventPublished {
			published = e.N
		}
	}
	return s.Receiver.Missing(c.subjectToken(), published)
}

// RelayedLink makes the frames of a link pass a relay that delays them by only 1 ms. See [Stage.Relayed].
var RelayedLink = fault.Impairment{Delay: time.Millisecond}

// Each calls f for all clients at the same time.
func (s *Stage) Each(f func(*ClientProcess) error) error { return fault.Each(s.Members, f) }

// Close ends all processes and removes their hosts.
func (s *Stage) Close() error {
	if s.stop != nil {
		s.stop()
	}
	s.background.Wait()
	if s.Feed != nil {
		s.Feed.Close()
		s.Receiver.Close()
	}
	var closing []func() error
	for _, server := range s.Servers {
		if server.Host != nil {
			closing = append(closing, server.Host.Close)
		}
	}
	for _, c := range s.Members {
		closing = append(closing, func() error {
			if c.Host == nil && c.Proc != nil { // without a host, no removal of a host kills the process
				c.Proc.Kill()
			}
			return s.Hosts.removeHost(c)
		})
	}
	// Remove all hosts at the same time, because each removal takes a while.
	errs := []error{fault.Each(closing, func(f func() error) error { return f() })}
	for _, server := range s.Servers {
		errs = append(errs, server.site.Close())
	}
	return errors.Join(errs...)
}
