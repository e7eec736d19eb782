package app

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// activity is one use of NATS.
type activity struct {
	name  string
	start func(*flow, context.Context) error // subscribes, and sets flow.send
	// With isCall, an item is complete when its call has succeeded. Otherwise it is complete when it arrives.
	isCall bool
	// stream is where the items are counted after the run, if any. Their subjects begin with prefix.
	stream, prefix string
	// What the guard promises.
	losesNothing, atMostOnce bool
}

// activities are in the order of the results.
var activities = []activity{
	{name: "subscribe", start: (*flow).startSubscribe, losesNothing: true, atMostOnce: true},
	{name: "publish", start: (*flow).startPublish, atMostOnce: true},
	{name: "queue-group", start: (*flow).startQueueGroup},
	{name: "request", start: (*flow).startRequest, isCall: true, losesNothing: true},
	{name: "bucket-read", start: (*flow).startRead, isCall: true, losesNothing: true},
	{name: "bucket-write", start: (*flow).startWrite, isCall: true, stream: bucketStream, prefix: bucketPrefix, losesNothing: true, atMostOnce: true},
	{name: "watch", start: (*flow).startWatch},
	{name: "stream-write", start: (*flow).startWrite, isCall: true, stream: streamName, prefix: streamPrefix, losesNothing: true, atMostOnce: true},
	{name: "pull-consumer", start: (*flow).startConsumer},
}

// flow is one activity of one application.
type flow struct {
	activity activity
	app      *application
	cluster  *cluster
	name     string // unique; valid as a subject, a key, and a consumer's name
	send     func(ctx context.Context, number string) error
	items    *ledger
}

// routeDelay is the time that subscriptions get to reach the other servers. Clients cannot see when they have.
const routeDelay = time.Second

// startFlows connects all contenders, and starts the receivers of their activities. These run until ctx ends.
func startFlows(ctx context.Context, c *cluster) ([]*flow, error) {
	var apps []*application
	for _, contender := range contenders {
		a, err := contender.connect(ctx, c)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", contender.name, err)
		}
		apps = append(apps, a)
	}
	var flows []*flow
	for _, act := range activities {
		for i, a := range apps {
			flows = append(flows, &flow{activity: act, app: a, cluster: c, name: act.name + strconv.Itoa(i), items: &ledger{isCall: act.isCall}})
		}
	}
	err := fault.Each(flows, func(f *flow) error {
		if err := f.activity.start(f, ctx); err != nil {
			return fmt.Errorf("%s: %s: %w", f.app.name, f.activity.name, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	// The random part lets the fault begin at any moment between two PINGs.
	return flows, fault.Wait(ctx, routeDelay+rand.N(time.Second))
}

func (f *flow) sendNext(ctx context.Context) {
	n := f.items.add()
	if f.send(ctx, strconv.Itoa(n)) == nil {
		f.items.succeed(n, time.Now())
	}
}

func (f *flow) receive(number []byte) {
	if n, ok := lab.NumberIn(number); ok {
		f.items.arrive(n, time.Now())
	}
}

func (f *flow) receiveMsg(m *nats.Msg) { f.receive(m.Data) }

// countStored enters the stream's messages as arrivals, for an activity that writes to one.
func (f *flow) countStored(ctx context.Context) error {
	if f.activity.stream == "" {
		return nil
	}
	prefix := f.activity.prefix + f.name + "."
	subjects, err := f.cluster.stored(ctx, f.activity.stream, prefix+"*")
	for subject, copies := range subjects {
		for range copies {
			f.receive([]byte(strings.TrimPrefix(subject, prefix)))
		}
	}
	return err
}

func (f *flow) publishFrom(nc *nats.Conn) {
	f.send = func(_ context.Context, number string) error { return nc.Publish(f.name, []byte(number)) }
}

func (f *flow) storeFromPartner(prefix string) {
	f.send = func(ctx context.Context, number string) error {
		return f.cluster.store(ctx, prefix+f.name+"."+number, []byte(number))
	}
}

// joinGroup subscribes all instances as one queue group.
func (f *flow) joinGroup(handler nats.MsgHandler) error {
	return fault.Each(f.app.instances, func(nc *nats.Conn) error {
		_, err := nc.QueueSubscribe(f.name, "instances", handler)
		return err
	})
}

func (f *flow) startSubscribe(ctx context.Context) error {
	f.publishFrom(f.cluster.partner.Conn())
	return f.app.subscribe(ctx, f.name, f.receiveMsg)
}

func (f *flow) startPublish(context.Context) error {
	f.publishFrom(f.app.nc)
	_, err := f.cluster.partner.Conn().Subscribe(f.name, f.receiveMsg)
	return err
}

func (f *flow) startQueueGroup(context.Context) error {
	f.publishFrom(f.cluster.partner.Conn())
	return f.joinGroup(f.receiveMsg)
}

func (f *flow) startRequest(context.Context) error {
	f.send = func(ctx context.Context, number string) error {
		return call(ctx, f.app, func(ctx context.Context) (*nats.Msg, error) {
			return f.app.nc.RequestWithContext(ctx, f.name, []byte(number))
		})
	}
	return f.joinGroup(func(m *nats.Msg) {
		f.receiveMsg(m)
		_ = m.Respond(nil) // after an error, the request fails
	})
}

func (f *flow) startRead(ctx context.Context) error {
	f.send = func(ctx context.Context, number string) error {
		err := call(ctx, f.app, func(ctx context.Context) (jetstream.KeyValueEntry, error) { return f.app.bucket.Get(ctx, f.name) })
		if err == nil {
			f.receive([]byte(number))
		}
		return err
	}
	return f.cluster.store(ctx, bucketPrefix+f.name, []byte("2 euros"))
}

// startWrite is also for the bucket: KeyValue.Put is the same call without a message ID.
func (f *flow) startWrite(context.Context) error {
	f.send = func(ctx context.Context, number string) error {
		subject := f.activity.prefix + f.name + "." + number
		return call(ctx, f.app, func(ctx context.Context) (*jetstream.PubAck, error) {
			return f.app.js.Publish(ctx, subject, []byte(number), f.app.publishOptions(subject)...)
		})
	}
	return nil
}

// startWatch starts watches until one is on the leader's server. The cluster chooses a random one, and cannot move it.
func (f *flow) startWatch(ctx context.Context) error {
	f.storeFromPartner(bucketPrefix)
	keys := f.name + ".*"
	return retry(ctx, "start the watch", func(attempt context.Context) error {
		stop, err := f.app.watch(ctx, keys, f.receive)
		if err != nil {
			return err
		}
		if err := f.cluster.checkWatch(attempt, bucketPrefix+keys); err != nil {
			return errors.Join(err, stop())
		}
		return nil
	})
}

// ackWait is below the default of 30 s, so that messages that were on their way are delivered again within the run.
const ackWait = 5 * time.Second

func (f *flow) startConsumer(ctx context.Context) error {
	f.storeFromPartner(streamPrefix)
	config := jetstream.ConsumerConfig{Durable: f.name, FilterSubject: streamPrefix + f.name + ".*", AckWait: ackWait}
	var consumer jetstream.Consumer
	err := retry(ctx, "create the consumer", func(ctx context.Context) (err error) {
		if consumer, err = f.app.js.CreateConsumer(ctx, streamName, config); err != nil {
			return err
		}
		return f.cluster.requireLeader(ctx, consumer.CachedInfo().Cluster, "$JS.API.CONSUMER.LEADER.STEPDOWN."+streamName+"."+f.name)
	})
	if err != nil {
		return err
	}
	running, err := consumer.Consume(func(m jetstream.Msg) {
		f.receive(m.Data())
		_ = m.Ack() // after an error, the message arrives again
	}, f.app.consumeOptions()...)
	if err == nil {
		context.AfterFunc(ctx, running.Stop)
	}
	return err
}
