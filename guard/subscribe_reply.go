package guard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/merge"
)

// delivery is a merged message, or a barrier.
type delivery struct {
	msg     *nats.Msg
	route   *replyRoute // set for a request that the extra connection has got, too
	barrier *barrier    // set in place of msg
}

// bind sets Msg.Sub, which selects the connection of Msg.Respond. With allow_responses, a server accepts a reply only on
// a connection that has got the request. So a reply uses the connection that has brought it, as long as that one works.
func (d delivery) bind(own *nats.Subscription) *nats.Msg {
	if d.route != nil && (d.msg.Sub != own || d.route.isPreferred.Load()) {
		d.msg.Sub = d.route.subFor(own)
	} else {
		d.msg.Sub = own
	}
	return d.msg
}

// replyRoute sends replies on an extra connection while that works, and otherwise on the program's connection. That
// includes the replies to messages that the program has got before the change.
type replyRoute struct {
	extra       *nats.Conn
	isPreferred atomic.Bool // the program's transport is in doubt, or was replaced

	mu sync.Mutex

	// Guarded by mu.
	via  *nats.Conn
	subs map[*nats.Subscription]*nats.Subscription // by the subscription on the program's connection
}

func newReplyRoute(extra *nats.Conn) *replyRoute {
	return &replyRoute{extra: extra, via: extra, subs: make(map[*nats.Subscription]*nats.Subscription)}
}

// subFor returns a value for Msg.Sub. It is a closed subscription that no connection has.
func (r *replyRoute) subFor(own *nats.Subscription) *nats.Subscription {
	r.mu.Lock()
	defer r.mu.Unlock()
	sub := r.subs[own]
	if sub == nil {
		sub = &nats.Subscription{Subject: own.Subject}
		fields := fieldsOf(sub)
		*fields.conn, *fields.isClosed = r.via, true
		r.subs[own] = sub
	}
	return sub
}

// forget frees the memory for a subscription that has ended. Its later replies use nc.
func (r *replyRoute) forget(own *nats.Subscription, nc *nats.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sub := r.subs[own]; sub != nil {
		fieldsOf(sub).setConn(nc)
		delete(r.subs, own)
	}
}

// use selects the connection for all later replies.
func (r *replyRoute) use(nc *nats.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.via == nc {
		return
	}
	r.via = nc
	for _, sub := range r.subs {
		fieldsOf(sub).setConn(nc)
	}
}

// flush waits for up to a second until the second server has the replies. r may be nil.
func (r *replyRoute) flush() {
	if r == nil {
		return
	}
	r.mu.Lock()
	wasUsed := len(r.subs) > 0
	r.mu.Unlock()
	if wasUsed {
		_ = r.extra.FlushTimeout(time.Second) // it may be closed
	}
}

// routeReplies selects the connection for replies, by the state of both lines.
func (m *merger) routeReplies(inDoubt [2]bool) {
	x := m.extra
	if x == nil {
		return
	}
	x.replies.isPreferred.Store(inDoubt[merge.Own] || x.isOutdated)
	if x.hasFailed() || inDoubt[merge.Spare] && !inDoubt[merge.Own] {
		x.replies.use(m.nc)
	} else {
		x.replies.use(x.nc)
	}
}
