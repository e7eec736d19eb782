package guard

import (
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/merge"
)

var errUnknownRelease = errors.New("the guard cannot subscribe at two servers with this release of nats.go; update Vigil")

// startPlain starts an ordinary subscription of nats.go, which is never protected. It needs no private field, so an
// upgrade of nats.go does not break the program.
func (s *Subscription) startPlain(g *guard, handler nats.MsgHandler, ch chan *nats.Msg) (err error) {
	s.own = new(input)
	if ch != nil {
		s.own.sub, err = s.nc.ChanSubscribe(s.subject, ch)
	} else {
		s.own.sub, err = s.nc.Subscribe(s.subject, handler)
	}
	if err != nil {
		return err
	}
	m := g.mergerFor(s.nc)
	m.countPlain(1)
	s.onEnd(func() {
		// Owned by the subscription. Ends at once. For a channel, nats.go holds its locks during onEnd.
		go func() {
			m.countPlain(-1)
			close(s.done)
		}()
	})
	return nil
}

func (s *Subscription) isPlain() bool { return s.merger == nil }

// countPlain changes the number of subscriptions from startPlain, and reports that they are not protected.
func (m *merger) countPlain(change int) {
	m.do(func() {
		m.plainSubs += change
		m.guard.mu.Lock()
		facts := merge.Facts{Subs: m.plainSubs, Own: m.guard.current.Server, Err: errUnknownRelease}
		m.guard.mu.Unlock()
		m.publishProtection(m.protection.Update(facts, time.Now()))
	})
}
