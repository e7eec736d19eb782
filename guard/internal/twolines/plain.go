package twolines

import (
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/merge"
)

// SubscribePlain makes an ordinary subscription, and reports reason as long as it lasts. It needs
// no private field, so an upgrade of nats.go does not break the program.
func (m *Merger) SubscribePlain(r Request, reason error) (sub *nats.Subscription, err error) {
	if r.Chan != nil {
		sub, err = m.nc.ChanSubscribe(r.Subject, r.Chan)
	} else {
		sub, err = m.nc.Subscribe(r.Subject, r.Handler)
	}
	if err != nil {
		return nil, err
	}
	m.countPlain(1, reason)
	onEnd(sub, func() {
		// Owned by the subscription. Ends at once. For a channel, nats.go holds its locks during
		// onEnd.
		go func() {
			m.countPlain(-1, reason)
			close(r.Done)
		}()
	})
	return sub, nil
}

func (m *Merger) countPlain(change int, reason error) {
	m.do(func() {
		now := time.Now()
		m.plainSubs += change
		facts := merge.Facts{Subs: m.plainSubs, Own: m.host.Servers(now).Own, Err: reason}
		m.updateProtectionLocked(facts, now)
	})
}
