package guard

import (
	"errors"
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
// A missed heartbeat does not count while other data delays it, for example a large message on a slow link. The guard
// checks that with a PING, so handler may be called up to a round trip plus 250 ms later.
//
// This helps if a server or a connection has lost the consumer's request. It does not help if the consumer was deleted,
// or if its stream has no leader: then the errors continue. While nats.go drains, or with nats.NoReconnect, the guard
// does nothing, since there would be no new connection. handler gets all errors. It may be nil.
//
// For an ordered consumer in a cluster, also set jetstream.OrderedConsumerConfig.MaxResetAttempts to 1. Without it,
// the consumer may stay silent after its server has died, and nats.go reports no error.
func ConsumeErrHandler(nc *nats.Conn, handler func(jetstream.ConsumeContext, error)) jetstream.ConsumeErrHandler {
	report := ConsumerErrors(nc)
	return func(c jetstream.ConsumeContext, err error) {
		report(err)
		if handler != nil {
			handler(c, err)
		}
	}
}

// ConsumerErrors does the same as [ConsumeErrHandler], for a consumer that you do not read with Consume. Call it once
// for each consumer, and pass all errors of that consumer to the returned function: the errors of Next and Fetch, or
// those that nats.ErrorHandler gets for a push consumer of the older API. The function returns true if it has closed
// the connection. It may be called concurrently.
func ConsumerErrors(nc *nats.Conn) func(err error) (renewed bool) {
	var mu sync.Mutex
	var missed missedHeartbeats
	var lastConn *conn // the connection on which the last heartbeat was missed
	return func(err error) bool {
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
			lastConn, missed.last = c, time.Time{}
		}
		renew := counts && missed.add(time.Now())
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

func (deafConsumer) Error() string { return "a JetStream consumer got no heartbeat twice in a row" }
func (deafConsumer) Unwrap() error { return nats.ErrStaleConnection }

// missedHeartbeats decides when missed heartbeats of a consumer are a reason to close the connection.
type missedHeartbeats struct {
	last      time.Time     // when the last heartbeat was missed; zero after a new connection
	notBefore time.Time     // do not close another connection before this time
	pause     time.Duration // from the last closed connection to notBefore
}

const (
	// maxMissGap is the longest time between two missed heartbeats that count as consecutive. nats.go reports a missed
	// heartbeat after twice the consumer's interval, and that interval is 30 s at most.
	maxMissGap = 65 * time.Second
	// minPause and maxPause limit the time between two connections that are closed because of the same consumer.
	minPause, maxPause = time.Minute, time.Hour
)

// add records a missed heartbeat. It returns true if the connection must be closed now.
func (h *missedHeartbeats) add(now time.Time) bool {
	again := !h.last.IsZero() && now.Sub(h.last) <= maxMissGap
	h.last = now
	if !again || now.Before(h.notBefore) {
		return false
	}
	if now.Sub(h.notBefore) > maxPause { // the consumer has worked for long: begin with short pauses again
		h.pause = 0
	}
	h.pause = min(max(2*h.pause, minPause), maxPause)
	h.last, h.notBefore = time.Time{}, now.Add(h.pause)
	return true
}
