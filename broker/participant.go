package broker

import (
	"context"
	"fmt"
	"strings"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/service"
	"vigil/internal/wire"
)

// Participant is a service for clients that runs inside the broker. Package vigil/broker/jetstream
// has one.
type Participant interface{ service.Participant }

// Service is the same type as [Participant], under a clearer name. Use either.
type Service = Participant

// joinParticipants starts the participants.
func (b *Broker) joinParticipants() error {
	_, findsAccounts := b.cfg().Login.(AccountFinder)
	access := service.Access{Connect: b.connectParticipant, FindsAccounts: findsAccounts, MemoryBudget: b.cfg().MemoryBudget, ServerName: b.info.ServerName,
		MaxPayload: func() int { return b.cfg().MaxPayload }, SystemAccount: func() string { return b.cfg().SystemAccount }}
	for _, p := range b.cfg().Participants {
		if err := p.Join(access); err != nil {
			_ = b.Shutdown(context.Background()) // does not block: there are no clients yet
			return fmt.Errorf("broker: %w", err)
		}
		b.joined = append(b.joined, p)
	}
	if findsAccounts {
		b.loadStoredAccounts()
	}
	return nil
}

// stopParticipants stops the participants. It waits until they have stopped or ctx is done.
func (b *Broker) stopParticipants(ctx context.Context) {
	stopped := make(chan struct{})
	// Shutdown waits for this goroutine.
	b.wg.Go(func() {
		defer close(stopped)
		for _, p := range b.joined {
			p.Leave()
		}
		b.accounts.found.stopTimers()
	})
	select {
	case <-stopped:
	case <-ctx.Done():
	}
}

// subscriber returns the ID of the client that is subscribed to a subject. It returns 0 without a
// subscriber, and service.Several for more than one. It ignores participants, and subscriptions for
// which accept returns false.
//
// Clients of other accounts can be subscribers, too, and the subject may be different there. So
// accept gets the subject as it is in the subscription's account.
//
// Set needsAck if the subscriber will get a message that must be delivered again if the subscriber
// fails. The subscriber is then attended, and is stale after 2 s.
func (b *Broker) subscriber(routes *routingTable, subject []byte, needsAck bool, accept func(*subscription, []byte) bool) (id uint64) {
	// via is the link to the account in, and path has the accounts before it. Both are nil at first.
	var find func(in *routingTable, subject []byte, via *accountLink, path []*routingTable)
	find = func(in *routingTable, subject []byte, via *accountLink, path []*routingTable) {
		if trustNeeded(subject) > mayBeStored {
			return // JetStream's own subjects: after "no responders", a consumer would deliver again without end
		}
		var m match
		in.match(subject, &m)
		count := func(s *subscription) {
			switch c := s.Owner; {
			case c.participant && in == routes || c.id == id || !accept(s, subject): // in another account, it can be a mirror
				return
			case id != 0:
				id = service.Several
			default:
				id = c.id
			}
			if needsAck && !s.Owner.participant && !s.Owner.isLeafConn {
				s.Owner.watch.Attend()
			}
		}
		m.Each(count)
		if len(m.peers) > 0 {
			in.eachOfPeers(subject, count)
		}
		links := b.accounts.linksOf(in, subject)
		for i := range links {
			if l := &links[i]; via == nil || via.continuesWith(l, path) {
				find(l.to, l.subject(subject), l, append(path, in))
			}
		}
	}
	find(routes, subject, nil, nil)
	return id
}

// publishForParticipant delivers a message of a participant. A participant sends
// "MSG <subject> <to> …", where <to> is a subject in place of the sid. The message goes to the
// subscribers of <to>, but they receive it with <subject>. So a stream can send a message that was
// published to orders.new to a consumer's inbox.
func (p *publisher) publishForParticipant(op *wire.Op) {
	r := p.lookup(op.SID)
	// With a Tail, deliver would begin the MSG with target.start, which has the route's subject <to>.
	// Without one, deliver builds the MSG from op, with <subject>.
	op.Tail = nil
	p.deliverAll(r, op, trustOfParticipant(op), p.client)
}

// answerFromParticipant answers a request that has no subscribers, if a participant has an answer. For
// example, clients of an account without streams get an error from the JetStream API. It returns
// false if there is no answer.
func (p *publisher) answerFromParticipant(op *wire.Op) bool {
	if p.client.participant {
		return false
	}
	for _, participant := range p.client.broker.joined {
		if r, ok := participant.(service.Refuser); ok {
			if text := r.Refuse(p.routes.account, op.Subject); text != nil {
				p.sendFromBroker(op.Reply, text)
				return true
			}
		}
	}
	return false
}

// reportStale informs the participants if the connection of a client was closed because it was
// stale.
func (b *Broker) reportStale(c *client) {
	if c.reason != closing.StaleConnection {
		return
	}
	for _, p := range b.joined {
		if w, ok := p.(service.DeathWatcher); ok {
			w.ClientDied(c.id)
		}
	}
}

// streamOf returns the name of the stream that stores a subscription's messages, or "". A participant appends it
// to the sid, see service.Account.Send.
func streamOf(s *subscription) string {
	if !s.Owner.participant {
		return ""
	}
	_, name, _ := strings.Cut(s.SID(), ":")
	return name
}
