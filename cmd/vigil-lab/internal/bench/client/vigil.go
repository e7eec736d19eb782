package client

import (
	"context"
	"fmt"

	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/publisher"
	"vigil/subscriber"
)

// subscriberRole returns a role that connects a subscriber, runs play and closes it.
func subscriberRole(play func(ctx context.Context, sub *subscriber.Subscriber, p *work) error) role {
	return func(ctx context.Context, url string, p *work) error {
		sub, err := subscriber.Connect(ctx, url, subscriber.Config{})
		if err != nil {
			return err
		}
		defer sub.Close()
		return play(ctx, sub, p)
	}
}

// publisherRole returns a role that connects a publisher, waits for the start, runs play and closes it.
func publisherRole(cfg publisher.Config, play func(ctx context.Context, pub *publisher.Publisher, p *work) error) role {
	return func(ctx context.Context, url string, p *work) error {
		pub, err := publisher.Connect(ctx, url, cfg)
		if err != nil {
			return err
		}
		defer pub.Close()
		if err := p.awaitStart(); err != nil {
			return err
		}
		return play(ctx, pub, p)
	}
}

// vigilLoop receives in a loop over the subscription's iterator.
func vigilLoop(opts ...subscriber.Option) role {
	return subscriberRole(func(ctx context.Context, sub *subscriber.Subscriber, p *work) error {
		s, err := sub.Subscribe(worker.FlowSubject, opts...)
		if err != nil {
			return err
		}
		if err := sub.Flush(ctx); err != nil {
			return err
		}
		if err := p.awaitStart(); err != nil {
			return err
		}
		n := int64(0)
		for m, err := range s.Messages(ctx) {
			if err != nil {
				return err
			}
			if len(m.Data) != worker.FlowSize {
				return fmt.Errorf("a message of %d bytes, want %d", len(m.Data), worker.FlowSize)
			}
			if n++; n%countEvery == 0 {
				p.ops.Store(n)
			}
		}
		return nil
	})
}

// vigilHandler receives with a handler.
func vigilHandler(opts ...subscriber.Option) role {
	return subscriberRole(func(ctx context.Context, sub *subscriber.Subscriber, p *work) error {
		n := int64(0)
		_, err := sub.SubscribeFunc(worker.FlowSubject, func(m *subscriber.Msg) {
			// A message that is too short counts as 0, so the bench finds a wrong count.
			if n += int64(len(m.Data)) / worker.FlowSize; n%countEvery == 0 {
				p.ops.Store(n)
			}
		}, opts...)
		if err != nil {
			return err
		}
		if err := sub.Flush(ctx); err != nil {
			return err
		}
		if err := p.awaitStart(); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	})
}

// vigilPublish publishes as fast as it can. roleName determines the messages.
func vigilPublish(roleName string, cfg publisher.Config) role {
	return publisherRole(cfg, func(ctx context.Context, pub *publisher.Publisher, p *work) error {
		data := worker.Payload(worker.PublishSize(roleName))
		publish := func() error { return pub.Publish(context.Background(), worker.FlowSubject, data) }
		if roleName == worker.PublishHeader {
			publish = func() error {
				return pub.PublishMsg(context.Background(), &publisher.Msg{
					Subject: worker.FlowSubject, Data: data,
					Header: publisher.Header{worker.HeaderKey: {worker.HeaderValue}},
				})
			}
		}
		if err := p.repeat(ctx, publish); err != nil {
			return err
		}
		return pub.Flush(context.Background())
	})
}

// vigilRequests sends requests, up to parallel at the same time.
func vigilRequests(parallel int) role {
	return publisherRole(publisher.Config{}, func(ctx context.Context, pub *publisher.Publisher, p *work) error {
		data := worker.Payload(worker.RequestSize)
		return p.inParallel(ctx, parallel, func(ctx context.Context) error {
			_, err := pub.Request(ctx, worker.ServiceSubject, data)
			return err
		})
	})
}
