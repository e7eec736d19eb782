package delivery

import (
	"slices"

	"vigil/broker/internal/permit"
	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// A route has the permissions for its destination, such as a reader's inbox. But a stream's message arrives there with its
// stored subject. A subscription that matches this subject too, such as >, also needs the permission for it.

// checksStored reports whether the publisher must call hidesStored for a subscriber. Clients send no deliveries.
func (p *publisher) checksStored(subscriber *permit.Permissions) bool {
	return p.client.kind != KindClient && subscriber.LimitsReceiving()
}

// hidesStored reports whether a subscription matches the subject of a message, but may not receive it.
func hidesStored(s *Sub, op *wire.Op) bool {
	if op.Tail != nil { // Tail is only set without a second subject, and is faster to test
		return false
	}
	return subject.Match(s.Subject(), op.Subject) && !s.Owner.grant.Load().Permissions.MayReceive(op.Subject, nil, s.Queue())
}

// hidesStored reports whether a message is hidden from each of the peer's subscriptions.
func (r *leafRoute) hidesStored(op *wire.Op) bool {
	return r.limited != nil && !slices.ContainsFunc(r.limited, func(s *Sub) bool { return !hidesStored(s, op) })
}
