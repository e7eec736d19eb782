// Package client runs one client library under load, in a worker process of the bench.
package client

import (
	"context"
	"fmt"
	"io"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/internal/lab/fault"
	"vigil/publisher"
	"vigil/subscriber"
)

// Command is the hidden command that runs a client library. Its arguments are the library's name, its role, and the URL
// of its broker.
const Command = "client"

// The client libraries.
const (
	Vigil      = "vigil"
	VigilReuse = "vigil reuse" // with subscriber.Reuse
	// VigilResend is Vigil's publisher with Config.Confirmed: after a loss of the connection, it sends unconfirmed
	// messages again.
	VigilResend = "vigil resend"
	NATSGo      = "nats.go"         // without the guard
	NATSGuarded = "nats.go guarded" // with guard.Option
	// NATSWithIDs stores with jetstream.WithMsgID. Like StoreAsync, it could then repeat a message without storing it twice.
	NATSWithIDs = "nats.go with IDs"
)

// role does one kind of work until ctx ends, such as publishing. When it has connected, it calls work.awaitStart, which waits
// until the bench starts the work. Before it returns, it completes the operations in progress.
type role func(ctx context.Context, url string, p *work) error

// roles has the roles of each client library, by the library's name and the role's name.
var roles = map[string]map[string]role{
	Vigil: {
		"loop": vigilLoop(), "handler": vigilHandler(),
		worker.Publish: vigilPublish(worker.Publish, publisher.Config{}), worker.PublishSmall: vigilPublish(worker.PublishSmall, publisher.Config{}),
		worker.PublishLarge: vigilPublish(worker.PublishLarge, publisher.Config{}), worker.PublishHeader: vigilPublish(worker.PublishHeader, publisher.Config{}),
		"request": vigilRequests(1), "requests": vigilRequests(64), worker.Store: vigilStore(),
	},
	VigilReuse: {
		"loop": vigilLoop(subscriber.Reuse()), "handler": vigilHandler(subscriber.Reuse()),
	},
	VigilResend: {worker.Publish: vigilPublish(worker.Publish, publisher.Config{Confirmed: true})},
	NATSGo:      natsRoles(noOptions),
	NATSGuarded: natsRoles(guardOption),
	NATSWithIDs: {worker.Store: withNATS(noOptions, natsStore(true))},
}

// startTimeout limits the time to subscribe.
const startTimeout = 10 * time.Second

// Run runs a client library in a role, connected to the broker at url. It prints the control URL to out when the client
// is connected. Run ends with a signal, or with its parent process.
func Run(name, roleName, url string, out io.Writer) error {
	fault.ExitWithParent()
	play := roles[name][roleName]
	if play == nil {
		return fmt.Errorf("client: unknown client %q or role %q", name, roleName)
	}
	running, cancel := fault.UntilTerminated()
	defer cancel()
	l, err := worker.Listen()
	if err != nil {
		return fmt.Errorf("client: %s: control: %w", name, err)
	}
	defer l.Close()
	p := newWork(l, out)
	// This goroutine ends with the process at the latest.
	go func() { p.finish(play(p.ctx, url, p)) }()
	if err := p.serve(); err != nil {
		return fmt.Errorf("client: %s: %w", name, err)
	}
	<-running.Done()
	return nil
}
