package client

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"

	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/guard"
)

// natsRoles returns the roles of nats.go. options returns the options for nats.Connect.
func natsRoles(options func() []nats.Option) map[string]role {
	with := func(play natsRole) role { return withNATS(options, play) }
	return map[string]role{
		"loop": with(natsLoop), "handler": with(natsHandler),
		worker.Publish: with(natsPublish(worker.Publish)), worker.PublishSmall: with(natsPublish(worker.PublishSmall)),
		worker.PublishLarge: with(natsPublish(worker.PublishLarge)), worker.PublishHeader: with(natsPublish(worker.PublishHeader)),
		"request": with(natsRequests(1)), "requests": with(natsRequests(64)), worker.Store: with(natsStore(false)),
	}
}

// noOptions returns no options.
func noOptions() []nats.Option { return nil }

// guardOption returns the option that adds Vigil's guard to the connection, with its defaults.
func guardOption() []nats.Option { return []nats.Option{guard.Option(guard.Config{})} }

// natsRole is a role that uses a connection of nats.go.
type natsRole func(ctx context.Context, nc *nats.Conn, p *work) error

// withNATS returns a role that connects, runs play and closes the connection.
func withNATS(options func() []nats.Option, play natsRole) role {
	return func(ctx context.Context, url string, p *work) error {
		nc, err := nats.Connect(url, options()...)
		if err != nil {
			return err
		}
		defer nc.Close()
		return play(ctx, nc, p)
	}
}

// natsLoop receives in a loop over the subscription's iterator.
func natsLoop(ctx context.Context, nc *nats.Conn, p *work) error {
	s, err := nc.SubscribeSync(worker.FlowSubject)
	if err != nil {
		return err
	}
	if err := nc.FlushTimeout(startTimeout); err != nil {
		return err
	}
	if err := p.awaitStart(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = s.Unsubscribe() })
	defer stop()
	n := int64(0)
	for m, err := range s.Msgs() {
		if err != nil {
			return unlessEnded(ctx, err)
		}
		if len(m.Data) != worker.FlowSize {
			return fmt.Errorf("a message of %d bytes, want %d", len(m.Data), worker.FlowSize)
		}
		if n++; n%countEvery == 0 {
			p.ops.Store(n)
		}
	}
	return nil
}

// unlessEnded returns err, or nil if ctx has ended: then the error is expected.
func unlessEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// natsHandler receives with a handler.
func natsHandler(ctx context.Context, nc *nats.Conn, p *work) error {
	n := int64(0)
	_, err := nc.Subscribe(worker.FlowSubject, func(m *nats.Msg) {
		// A message that is too short counts as 0, so the bench finds a wrong count.
		if n += int64(len(m.Data)) / worker.FlowSize; n%countEvery == 0 {
			p.ops.Store(n)
		}
	})
	if err != nil {
		return err
	}
	if err := nc.FlushTimeout(startTimeout); err != nil {
		return err
	}
	if err := p.awaitStart(); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// natsPublish returns a role that publishes as fast as it can. roleName determines the messages.
func natsPublish(roleName string) natsRole {
	return func(ctx context.Context, nc *nats.Conn, p *work) error {
		if err := p.awaitStart(); err != nil {
			return err
		}
		data := worker.Payload(worker.PublishSize(roleName))
		publish := func() error { return nc.Publish(worker.FlowSubject, data) }
		if roleName == worker.PublishHeader {
			publish = func() error {
				return nc.PublishMsg(&nats.Msg{
					Subject: worker.FlowSubject, Data: data,
					Header: nats.Header{worker.HeaderKey: {worker.HeaderValue}},
				})
			}
		}
		if err := p.repeat(ctx, publish); err != nil {
			return err
		}
		return nc.FlushTimeout(startTimeout)
	}
}

// natsRequests returns a role that sends requests, up to parallel at the same time.
func natsRequests(parallel int) natsRole {
	return func(ctx context.Context, nc *nats.Conn, p *work) error {
		if err := p.awaitStart(); err != nil {
			return err
		}
		data := worker.Payload(worker.RequestSize)
		return p.inParallel(ctx, parallel, func(ctx context.Context) error {
			_, err := nc.RequestWithContext(ctx, worker.ServiceSubject, data)
			return err
		})
	}
}
