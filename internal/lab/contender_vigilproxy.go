package lab

import (
	"context"
	"fmt"
	"io"
	"strings"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/proxy"
)

// VigilProxyName is the name of nats.js behind "vigil proxy". That proxy runs on the client's host. It has nothing to do
// with the lab's proxy mode, which simulates faults in front of a server.
const VigilProxyName = "nats.js-vigil-proxy"

// VigilProxyCommand is the hidden command of the lab's program that runs "vigil proxy". Its argument has the servers'
// addresses, separated by commas.
const VigilProxyCommand = "vigil-proxy"

// vigilProxyContender returns nats.js behind "vigil proxy", both with their defaults. It is tested with all brokers,
// because the proxy also changes servers and makes the TLS connection.
func vigilProxyContender() Contender {
	maxDetection := heartbeat.Default().Bound()
	return Contender{
		Name: VigilProxyName, About: "nats.js with its defaults, behind vigil proxy on the same host",
		MaxDetection: maxDetection, MaxDetectionText: fmt.Sprintf("%g s", maxDetection.Seconds()),
		NATSJS: &natsJSOptions{BehindProxy: true},
	}
}

// ProxiedNATSName is the name of nats.go behind "vigil proxy". It represents the clients of other languages, and needs no Node.
const ProxiedNATSName = "nats.go-vigil-proxy"

// proxiedNATSContender returns nats.go behind "vigil proxy", both with their defaults. It only subscribes.
func proxiedNATSContender() Contender {
	start := func(ctx context.Context, s *Stage, c *ClientProcess) (err error) {
		if err := s.StartVigilProxy(ctx, c); err != nil {
			return err
		}
		c.Proc, err = fault.StartProcess(ctx, fault.Command{
			Args: []string{ContendCommand, natsDefault().Name, c.VigilProxy.URL()}, Host: c.Host, Stderr: c.Record,
		})
		return err
	}
	return Contender{Name: ProxiedNATSName, About: "nats.go with its defaults, behind vigil proxy on the same host", Start: start}
}

// StartVigilProxy starts "vigil proxy" on the client's host, and sets c.VigilProxy. The URL of that process is the address
// for the client. The process ends when the host is removed.
func (s *Stage) StartVigilProxy(ctx context.Context, c *ClientProcess) (err error) {
	c.VigilProxy, err = fault.StartProcess(ctx, fault.Command{
		Args: []string{VigilProxyCommand, s.Servers[0].Addr()}, Env: s.Security().Env(), Host: c.Host, Stderr: c.Record.NewWriter(),
	})
	return err
}

// RunVigilProxy runs "vigil proxy" for the servers at addrs, until the process receives a signal to end or loses its parent.
// It writes the proxy's address to stdout. It writes each [Event] as a line of JSON to stderr, and the proxy's notes as text.
func RunVigilProxy(addrs string, stdout, stderr io.Writer) error {
	fault.ExitWithParent()
	running, stop := fault.UntilTerminated()
	defer stop()
	tlsConfig, err := SecurityFromEnv().ClientTLS()
	if err != nil {
		return err
	}
	meter := NewPauseMeter()
	defer meter.Close()
	events := &vigilProxyEvents{Report: NewReporter(stderr, meter).Report, notes: stderr}
	servers := "nats://" + strings.ReplaceAll(addrs, ",", ",nats://")
	p, err := proxy.Listen(proxy.Config{Servers: servers, Listen: "127.0.0.1:0", TLS: tlsConfig, OnEvent: events.handle})
	if err != nil {
		return fmt.Errorf("lab: vigil proxy: %w", err)
	}
	fmt.Fprintln(stdout, p.Addr()) // an error means that the lab has ended, and then this process ends, too
	return p.Serve(running)
}

// vigilProxyEvents turns the events of a proxy with one client into those of the lab.
type vigilProxyEvents struct {
	JoinConfig
	notes        io.Writer
	hasConnected bool
}

func (v *vigilProxyEvents) handle(e proxy.Event) {
	switch {
	case e.Note != "":
		fmt.Fprintln(v.notes, "vigil proxy:", e.Note)
	case e.Kind != connection.EventConnected && !v.hasConnected:
		fmt.Fprintln(v.notes, "vigil proxy:", e.Event)
	case e.Kind == connection.EventConnected && v.hasConnected:
		// After a loss that the proxy has reported, the event is EventResumed. Other reconnects must count, too.
		v.Report(Event{Kind: EventLost, Cause: "the client has reconnected to the proxy", SelfDetected: true})
		v.Report(Event{Kind: EventConnected})
	case e.Kind == connection.EventConnected:
		v.hasConnected = true
		fmt.Fprintln(v.notes, "vigil proxy:", e.Event)
	default:
		v.reportLoss(e.Event)
		v.reportDeaf(e.Event)
	}
}
