package guard

import (
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/connection"
)

// ConsumeErrHandler returns an option for Consume, like jetstream.ConsumeErrHandler. It also repairs a consumer that
// receives nothing although its connection is healthy:
//
//	consumer.Consume(handle, guard.ConsumeErrHandler(nc, func(_ jetstream.ConsumeContext, err error) {
//		log.Print(err)
//	}))
//
// nats.go detects such a consumer by its missing heartbeats. It then repeats its request on the same connection,
// without limit. If that does not help, the guard closes the connection, with connection.CauseNotDelivering. nats.go
// reconnects at once, and the consumer sends its request on the new connection. If that does not help either, the guard
// closes the connection again after a minute, and then at growing intervals.
//
// The guard waits for at least two misses in a row, and for 18 s of silence, which is longer than an election. So it is
// safe to add jetstream.PullHeartbeat(500*time.Millisecond), with which nats.go repeats a lost request after 1 s.
//
// A missed heartbeat does not count while other data delays it, for example a large message on a slow link. The guard
// checks that with a PING, so handler may be called up to a round trip plus 250 ms later.
//
// This helps if a server or a connection has lost the consumer's request. It does not help if the consumer was deleted,
// or if its stream has no leader: then the errors continue. While nats.go drains, or with nats.NoReconnect, the guard
// does nothing, since there would be no new connection. handler gets all errors. It may be nil.
//
// For an ordered consumer in a cluster, also set jetstream.OrderedConsumerConfig.MaxResetAttempts to 1. Without it,
// the consumer may stay silent after its server has died, and nats.go reports no error.
//
// With a heartbeat of about 4.5 s or more, two separate misses within 65 s can close the connection, too.
func ConsumeErrHandler(nc *nats.Conn, handler func(jetstream.ConsumeContext, error)) jetstream.ConsumeErrHandler {
	report := consumerErrors(nc, time.Now)
	return func(c jetstream.ConsumeContext, err error) {
		report(err, pullHeartbeat(c))
		if handler != nil {
			handler(c, err)
		}
	}
}

// ConsumerErrors does the same as [ConsumeErrHandler], for a consumer that you do not read with Consume. Call it once
// for each consumer, and pass all errors of that consumer to the returned function: the errors of Next and Fetch, or
// those that nats.ErrorHandler gets for a push consumer of the older API. The function returns true if it has closed
// the connection. It may be called concurrently.
//
// Errors do not show the consumer's heartbeat, so the function estimates it from the time between them. A single miss,
// and another one 9 to 65 s later, look like a stuck consumer with a long heartbeat, and close the connection.
func ConsumerErrors(nc *nats.Conn) func(err error) (renewed bool) {
	report := consumerErrors(nc, time.Now)
	return func(err error) bool { return report(err, 0) }
}

// pullHeartbeat returns the heartbeat of c from a private field that never changes, or 0 if nats.go has no such field.
func pullHeartbeat(c jetstream.ConsumeContext) time.Duration {
	v := reflect.ValueOf(c)
	for _, name := range []string{"consumeOpts", "Heartbeat"} {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return 0
		}
		v = v.FieldByName(name)
	}
	if !v.CanInt() {
		return 0
	}
	return time.Duration(v.Int())
}

// consumerErrors is ConsumerErrors with the consumer's heartbeat, which is 0 if it is unknown.
func consumerErrors(nc *nats.Conn, now func() time.Time) func(err error, heartbeat time.Duration) (renewed bool) {
	var mu sync.Mutex
	var missed missedHeartbeats
	var lastConn *conn // the connection on which the last heartbeat was missed
	return func(err error, heartbeat time.Duration) bool {
		if !errors.Is(err, jetstream.ErrNoHeartbeat) && !errors.Is(err, nats.ErrNoHeartbeat) && !errors.Is(err, nats.ErrConsumerNotActive) {
			return false
		}
		g := guardOf(nc)
		if g == nil {
			return false
		}
		if !g.willReconnect() {
			return false
		}
		// Without a connection, every consumer misses heartbeats. The connection may become stale during isCongested.
		c := g.connInUse()
		counts := c != nil && !c.isCongested() && g.isInUse(c)
		mu.Lock()
		if c != lastConn || !counts { // only heartbeats that are missed in a row on one working connection count
			lastConn, missed.run = c, missRun{}
		}
		renew := counts && missed.add(now(), 2*heartbeat)
		mu.Unlock()
		if renew {
			g.preferOtherServer()
			c.closeWith(&connection.Loss{Cause: connection.CauseNotDelivering, Err: errDeafConsumer})
		}
		return renew
	}
}

// connInUse returns the connection in use, or nil if it is stale or lost.
func (g *guard) connInUse() *conn {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inUse
}

// errDeafConsumer is the error of a loss that ConsumerErrors has caused. errors.Is treats it as
// nats.ErrStaleConnection.
var errDeafConsumer error = deafConsumer{}

type deafConsumer struct{}

func (deafConsumer) Error() string {
	return "a JetStream consumer got no heartbeat twice in a row"
}
func (deafConsumer) Unwrap() error { return nats.ErrStaleConnection }
