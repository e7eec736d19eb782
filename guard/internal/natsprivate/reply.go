package natsprivate

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// Msg.Respond publishes on the connection of Msg.Sub. With allow_responses, a server accepts a
// reply only on a connection that has got the request. So a reply uses the connection that has
// brought the request, as long as that one works.

// Replies describes the spare connection for Queue.Add. It is zero without such a connection.
type Replies struct {
	Route  *ReplyRoute
	HasAll bool // it also gets each request that the program's connection brings
}

// routeFor returns nil unless msg is a request that the spare connection may answer.
func (r Replies) routeFor(msg *nats.Msg, own *nats.Subscription) *ReplyRoute {
	isAtSpare := msg.Sub != own || r.HasAll
	if msg.Reply != "" && isAtSpare {
		return r.Route
	}
	return nil
}

// bind sets Msg.Sub, just before the program gets the message.
func (d delivery) bind(own *nats.Subscription) *nats.Msg {
	isFromSpare := d.msg.Sub != own
	d.msg.Sub = own
	if d.route == nil {
		return d.msg
	}
	if isFromSpare || d.route.isPreferred.Load() {
		d.msg.Sub = d.route.standInFor(own)
	}
	return d.msg
}

// ReplyRoute sends replies on a spare connection, until Use selects another one. That also changes
// the replies to messages that the program has got before.
type ReplyRoute struct {
	spare       *nats.Conn
	isPreferred atomic.Bool
	hasRequests atomic.Bool

	mu sync.Mutex

	// Guarded by mu.
	via *nats.Conn
	// standIns has the values for Msg.Sub, by the subscription on the program's connection. Each is
	// a closed subscription that only points to via.
	standIns map[*nats.Subscription]*nats.Subscription
}

// NewReplyRoute returns the route of a spare connection.
func NewReplyRoute(spare *nats.Conn) *ReplyRoute {
	standIns := make(map[*nats.Subscription]*nats.Subscription)
	return &ReplyRoute{spare: spare, via: spare, standIns: standIns}
}

// SetPreferred selects whether the route is also used for requests that the program's connection
// has brought first.
func (r *ReplyRoute) SetPreferred(isPreferred bool) { r.isPreferred.Store(isPreferred) }

// HasRequests reports whether the program may have messages whose replies use r.
func (r *ReplyRoute) HasRequests() bool { return r.hasRequests.Load() }

func (r *ReplyRoute) standInFor(own *nats.Subscription) *nats.Subscription {
	r.mu.Lock()
	defer r.mu.Unlock()
	sub := r.standIns[own]
	if sub == nil {
		sub = &nats.Subscription{Subject: own.Subject}
		fields := fieldsOf(sub)
		*fields.conn = r.via
		*fields.isClosed = true
		r.standIns[own] = sub
	}
	return sub
}

// Forget frees the memory for a subscription that has ended. Its later replies use nc.
func (r *ReplyRoute) Forget(own *nats.Subscription, nc *nats.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sub := r.standIns[own]; sub != nil {
		fieldsOf(sub).setConn(nc)
		delete(r.standIns, own)
	}
}

// Use selects the connection for all later replies.
func (r *ReplyRoute) Use(nc *nats.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.via == nc {
		return
	}
	r.via = nc
	for _, sub := range r.standIns {
		fieldsOf(sub).setConn(nc)
	}
}

// flush waits for up to a second until the second server has the replies.
func (r *ReplyRoute) flush() {
	r.mu.Lock()
	wasUsed := len(r.standIns) > 0
	r.mu.Unlock()
	if wasUsed {
		_ = r.spare.FlushTimeout(time.Second) // it may be closed
	}
}
