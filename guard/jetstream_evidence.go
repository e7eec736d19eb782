package guard

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/guard/internal/natsprivate"
)

// consumerInfoTimeout limits each request that looks for the cause of a consumer's silence.
const consumerInfoTimeout = 2 * time.Second

// consumerView has what the guard can find out about the consumer that has missed a heartbeat. A
// field is zero if the caller, or this release of nats.go, does not provide it.
type consumerView natsprivate.Consumer

// arrivals returns the number of messages and heartbeats that the consumer has got. isBusy is true
// if some wait for its handler. If the subscription is unknown, any subscription of nc may be the
// consumer's.
func (v consumerView) arrivals(nc *nats.Conn) (n uint64, isBusy bool) {
	if v.Sub == nil {
		subs, ok := natsprivate.Subscriptions(nc, natsprivate.Wait)
		mayBeBusy := !ok || slices.ContainsFunc(subs, hasBusyHandler)
		return atomic.LoadUint64(&nc.InMsgs), mayBeBusy
	}
	isBusy = hasBusyHandler(v.Sub)
	delivered, err := v.Sub.Delivered()
	hasEnded := err != nil // a stopped consumer must not close the connection
	return uint64(delivered), isBusy || hasEnded
}

func hasBusyHandler(sub *nats.Subscription) bool {
	pending, _, _ := sub.Pending() // includes the handler's present message
	return pending > 0 && sub.Type() == nats.AsyncSubscription
}

// isExplainedByServer reports whether JetStream shows a cause of the silence that a new connection
// would not remove.
func (v consumerView) isExplainedByServer() bool {
	if v.JS == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), consumerInfoTimeout)
	defer cancel()
	consumer, err := v.JS.Consumer(ctx, v.Stream, v.Name)
	switch {
	case err == nil:
		info := consumer.CachedInfo()
		isFull := info.Config.MaxWaiting > 0 && info.NumWaiting >= info.Config.MaxWaiting
		if isFull { // the server drops further requests
			return true
		}
		hasNoLeader := info.Cluster != nil && info.Cluster.Leader == ""
		return hasNoLeader && v.mayReachJetStream()
	case errors.Is(err, jetstream.ErrConsumerNotFound), errors.Is(err, jetstream.ErrStreamNotFound):
		return true
	}
	// If JetStream still answers, only the servers of this consumer are unavailable.
	return v.mayReachJetStream()
}

// mayReachJetStream returns false if the server is cut off from its cluster, or if most of the
// cluster is away.
func (v consumerView) mayReachJetStream() bool {
	ctx, cancel := context.WithTimeout(context.Background(), consumerInfoTimeout)
	defer cancel()
	nc := v.JS.Conn()
	before := nc.LastError()
	_, err := v.JS.AccountInfo(ctx)
	// A denied request times out, which shows nothing about the cluster. nats.go keeps only its
	// latest error, so any new denial during the request may be this one. The connection then
	// stays.
	latest := nc.LastError()
	mayBeDenied := errors.Is(latest, nats.ErrPermissionViolation) && latest != before
	return err == nil || mayBeDenied
}
