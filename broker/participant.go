package broker

import (
	"context"
	"fmt"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/service"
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
func (b *Broker) subscriber(routes *accountState, subject []byte, needsAck bool, accept func(*delivery.Sub, []byte) bool) (id uint64) {
	// via is the link to the account in, and path has the accounts before it. Both are nil at first.
	var find func(in *accountState, subject []byte, via *accountLink, path []*accountState)
	find = func(in *accountState, subject []byte, via *accountLink, path []*accountState) {
		if delivery.IsForJetStream(subject) {
			return // after "no responders", a consumer would deliver again without end
		}
		count := func(s *delivery.Sub) {
			switch c := s.Owner; {
			case c.IsParticipant() && in == routes || c.ID == id || !accept(s, subject): // in another account, it can be a mirror
				return
			case id != 0:
				id = service.Several
			default:
				id = c.ID
			}
			if needsAck && !s.Owner.IsParticipant() && !s.Owner.IsPeer() {
				s.Owner.Watch.Attend()
			}
		}
		in.EachSubOfAll(subject, count)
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

// reportStale informs the participants if the connection of a client was closed because it was
// stale.
func (b *Broker) reportStale(c *client) {
	if c.reason != closing.StaleConnection {
		return
	}
	for _, p := range b.joined {
		if w, ok := p.(service.DeathWatcher); ok {
			w.ClientDied(c.ID)
		}
	}
}

// refusal returns a participant's answer to a request without subscribers, or nil. For example, clients of an account
// without streams get an error from the JetStream API.
func (b *Broker) refusal(account string, subject []byte) []byte {
	for _, participant := range b.joined {
		if r, ok := participant.(service.Refuser); ok {
			if text := r.Refuse(account, subject); text != nil {
				return text
			}
		}
	}
	return nil
}
