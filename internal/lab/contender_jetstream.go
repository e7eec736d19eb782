package lab

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// streamName is the name of the JetStream stream that stores the feed's messages.
const streamName = "LAB"

// idleHeartbeat is how often the server sends a heartbeat while there are no messages.
const idleHeartbeat = time.Second

// jetStreamContender returns a client with an ordered consumer of nats.go. The server sends it heartbeats while there are no
// messages. When two heartbeats are missing, nats.go creates the consumer again, on the same connection.
func jetStreamContender() Contender {
	const name = "jetstream-ordered"
	join := func(ctx context.Context, p JoinConfig) (Client, error) {
		t := &lossOnce{JoinConfig: p}
		nc, err := connectNATS("nats://"+p.Addr, nats.Name(name), reportDisconnects(t.reportLost))
		if err != nil {
			return nil, fmt.Errorf("lab: %s: connect: %w", name, err)
		}
		if err := consume(ctx, nc, t); err != nil {
			nc.Close()
			return nil, fmt.Errorf("lab: %s: %w", name, err)
		}
		return natsClient{nc}, nil
	}
	return Contender{
		Name: name, About: "nats.go's ordered consumer, idle heartbeat 1 s, its connection with nats.go's defaults",
		MaxDetection: 2*idleHeartbeat + idleHeartbeat/2, MaxDetectionText: "2–2.5 s", Blocks: true, Only: NATSServer, Streams: true, Join: join,
	}
}

// consume starts an ordered consumer that reports its messages and losses to t.
func consume(ctx context.Context, nc *nats.Conn, t *lossOnce) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	consumer, err := js.OrderedConsumer(ctx, streamName, jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy})
	if err != nil {
		return fmt.Errorf("consumer: %w", err)
	}
	_, err = consumer.Consume(func(m jetstream.Msg) { t.reportConnected(); t.received(m.Data()) },
		jetstream.PullHeartbeat(idleHeartbeat), jetstream.PullExpiry(10*idleHeartbeat),
		jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) {
			if errors.Is(err, jetstream.ErrNoHeartbeat) {
				t.reportLost(Event{Kind: EventLost, Cause: errorText(err), SelfDetected: true})
			}
		}))
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	return nil
}

// lossOnce reports a loss only once, until the consumer receives again. nats.go reports the same loss repeatedly.
type lossOnce struct {
	JoinConfig
	isLost atomic.Bool // from a loss until the next message
}

func (t *lossOnce) reportLost(e Event) {
	if !t.isLost.Swap(true) {
		t.Report(e)
	}
}

func (t *lossOnce) reportConnected() {
	if t.isLost.Load() && t.isLost.Swap(false) {
		t.Report(Event{Kind: EventConnected})
	}
}
