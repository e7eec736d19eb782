package client

import (
	"context"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/cmd/vigil-lab/internal/bench/worker"
	"vigil/publisher"
)

// storesInFlight is below the limit of nats.go, at which PublishAsync can fail.
const storesInFlight = 3000

// storeAll calls send until ctx ends, and counts the messages for which await has returned.
func storeAll[Pending any](ctx context.Context, p *work, send func() (Pending, error), await func(Pending) error) (err error) {
	ring := make([]Pending, storesInFlight)
	for sent, acked := int64(0), int64(0); ; {
		if ctx.Err() == nil && sent-acked < storesInFlight {
			if ring[sent%storesInFlight], err = send(); err != nil {
				return err
			}
			sent++
			continue
		}
		if acked == sent {
			p.ops.Store(acked)
			return nil
		}
		if err := await(ring[acked%storesInFlight]); err != nil {
			return err
		}
		if acked++; acked%countEvery == 0 {
			p.ops.Store(acked)
		}
	}
}

func vigilStore() role {
	return publisherRole(publisher.Config{}, func(ctx context.Context, pub *publisher.Publisher, p *work) error {
		data := worker.Payload(worker.FlowSize)
		send := func() (*publisher.PendingStore, error) {
			return pub.StoreAsync(context.Background(), worker.StoreSubject, data)
		}
		return storeAll(ctx, p, send, func(pending *publisher.PendingStore) error {
			_, err := pending.Wait(context.Background())
			return err
		})
	})
}

// natsStore returns a role that calls PublishAsync. Its IDs are numbers, which cost less than the UUIDs of most programs.
func natsStore(hasIDs bool) natsRole {
	return func(ctx context.Context, nc *nats.Conn, p *work) error {
		js, err := jetstream.New(nc)
		if err != nil {
			return err
		}
		if err := p.awaitStart(); err != nil {
			return err
		}
		data, id := worker.Payload(worker.FlowSize), 0
		send := func() (jetstream.PubAckFuture, error) {
			if !hasIDs {
				return js.PublishAsync(worker.StoreSubject, data)
			}
			id++
			return js.PublishAsync(worker.StoreSubject, data, jetstream.WithMsgID(strconv.Itoa(id)))
		}
		return storeAll(ctx, p, send, func(future jetstream.PubAckFuture) error {
			select {
			case <-future.Ok():
				return nil
			case err := <-future.Err():
				return err
			}
		})
	}
}
