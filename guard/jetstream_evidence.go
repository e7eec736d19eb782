package guard

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// consumerInfoTimeout limits each request that looks for the cause of a consumer's silence.
const consumerInfoTimeout = 2 * time.Second

// consumerView has what the guard can find out about the consumer that has missed a heartbeat. A field is zero if the
// caller, or this release of nats.go, does not provide it.
type consumerView struct {
	sub          *nats.Subscription // gets the messages and the heartbeats
	js           jetstream.JetStream
	stream, name string
}

// viewOf reads private fields of c that never change.
func viewOf(c jetstream.ConsumeContext) consumerView {
	var view consumerView
	running := reflect.ValueOf(c)
	if sub := privateField[*nats.Subscription](running, "subscription"); sub != nil {
		view.sub = *sub
	}
	consumer := privatePointer(running, "consumer")
	js := privatePointer(consumer, "js")
	stream := privateField[string](consumer, "stream")
	name := privateField[string](consumer, "name")
	if js.IsValid() && stream != nil && name != nil {
		view.js, _ = js.Interface().(jetstream.JetStream)
		view.stream = *stream
		view.name = *name
	}
	return view
}

// privatePointer is privateField for a pointer to a private type. It returns the zero Value for a nil pointer, or a missing field.
func privatePointer(owner reflect.Value, name string) reflect.Value {
	if owner.Kind() != reflect.Pointer || owner.Elem().Kind() != reflect.Struct {
		return reflect.Value{}
	}
	field := owner.Elem().FieldByName(name)
	if field.Kind() != reflect.Pointer || field.IsNil() {
		return reflect.Value{}
	}
	return reflect.NewAt(field.Type().Elem(), field.UnsafePointer())
}

// arrivals returns the number of messages and heartbeats that the consumer has got. isBusy is true if some wait for its
// handler. If the subscription is unknown, any subscription of nc may be the consumer's.
func (v consumerView) arrivals(nc *nats.Conn) (n uint64, isBusy bool) {
	if v.sub == nil {
		subs, ok := subscriptionsOf(nc, true)
		return atomic.LoadUint64(&nc.InMsgs), !ok || slices.ContainsFunc(subs, hasBusyHandler)
	}
	isBusy = hasBusyHandler(v.sub)
	delivered, err := v.sub.Delivered()
	return uint64(delivered), isBusy || err != nil
}

func hasBusyHandler(sub *nats.Subscription) bool {
	pending, _, _ := sub.Pending() // includes the handler's present message
	return pending > 0 && sub.Type() == nats.AsyncSubscription
}

// isExplainedByServer reports whether JetStream shows a cause of the silence that a new connection would not remove.
func (v consumerView) isExplainedByServer() bool {
	if v.js == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), consumerInfoTimeout)
	defer cancel()
	consumer, err := v.js.Consumer(ctx, v.stream, v.name)
	switch {
	case err == nil:
		info := consumer.CachedInfo()
		isFull := info.Config.MaxWaiting > 0 && info.NumWaiting >= info.Config.MaxWaiting // the server drops further requests
		hasNoLeader := info.Cluster != nil && info.Cluster.Leader == ""
		return isFull || hasNoLeader && v.reachesJetStream()
	case errors.Is(err, jetstream.ErrConsumerNotFound), errors.Is(err, jetstream.ErrStreamNotFound):
		return true
	}
	return v.reachesJetStream() // then only the servers of this consumer are away
}

// reachesJetStream returns false if the server is cut off from its cluster, or if most of the cluster is away.
func (v consumerView) reachesJetStream() bool {
	ctx, cancel := context.WithTimeout(context.Background(), consumerInfoTimeout)
	defer cancel()
	_, err := v.js.AccountInfo(ctx)
	return err == nil
}
