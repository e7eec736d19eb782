package integration_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A large message is lost in the network, and again when TCP sends it again. The small messages after it arrive, and
// wait for it in the kernel. So the client can read nothing for longer than the heartbeat's bound, but the broker is
// alive.
//
// There is a limit: if the large message never arrives, the connection is stale.
//
// The test does not run parallel to others: this process delays the packets, and the bound is short.
func TestNewMessagesWaitForLostOnes(t *testing.T) {
	testenv.NeedAll(t)
	const delay = 500 * time.Millisecond
	each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		host, err := h.site.Host()
		must(t, err)
		beat := heartbeat.Within(900 * time.Millisecond)
		l := listen(t, h, subscriber.Config{Heartbeat: beat})
		var small atomic.Int64
		var begin atomic.Bool // start measuring with the next message
		large := make(chan time.Duration, 1)
		var last time.Time // when the last message arrived; owned by the handler
		var silence time.Duration
		_, err = l.SubscribeFunc("news", func(m *subscriber.Msg) {
			now := time.Now()
			silence = max(silence, now.Sub(last))
			if begin.Swap(false) {
				silence = 0
			}
			last = now
			if len(m.Data) > 1 {
				large <- silence
				return
			}
			small.Add(1)
		})
		must(t, err)
		p, err := publisher.Connect(t.Context(), h.url(), publisher.Config{Heartbeat: heartbeat.Within(patience)})
		must(t, err)
		defer p.Close()
		tick := time.NewTicker(40 * time.Millisecond)
		defer tick.Stop()
		publish := func(until func() bool) {
			for start := time.Now(); !until(); <-tick.C {
				if time.Since(start) > patience {
					t.Fatalf("not within %v\n%v", patience, &l.events)
				}
				must(t, p.Publish(t.Context(), "news", []byte{'s'}))
			}
		}
		publish(func() bool { return small.Load() > 0 })
		// In two steps: while a delay grows, nothing arrives.
		must(t, host.Impair(fault.FromHost, fault.Impairment{Delay: delay / 2}))
		publish(func() bool { return small.Load() > 20 })
		must(t, host.Impair(fault.FromHost, fault.Impairment{Delay: delay}))

		losses := func() int { return len(l.events.all(subscriber.EventLost)) }
		dropped := func() int {
			n, err := host.Dropped()
			must(t, err)
			return int(n)
		}
		// loseLarge makes the network drop a large message twice. It returns the longest time without anything to read,
		// or 0 if the connection was lost.
		loseLarge := func() (longest time.Duration) {
			// The broker's kernel must have measured the delay, and its congestion window must have grown. Otherwise it
			// does not send the small messages after the lost one. A new connection needs that again.
			enough := small.Load() + 80
			publish(func() bool { return small.Load() > enough })
			select {
			case <-large: // from an earlier try
			default:
			}
			place, before := l.events.len(), losses()
			begin.Store(true)
			must(t, host.Impair(fault.FromHost, fault.Impairment{Delay: delay, MTU: 600})) // drops frames after the delay
			earlier := dropped()
			must(t, p.Publish(t.Context(), "news", bytes.Repeat([]byte{'l'}, 1200)))
			// TCP sends it again when the first small message after it was acknowledged, which takes one delay, and the
			// next time after another delay or a timeout.
			publish(func() bool { return dropped() >= earlier+2 || losses() > before })
			must(t, host.Impair(fault.FromHost, fault.Impairment{Delay: delay}))
			publish(func() bool {
				select {
				case longest = <-large:
					return true
				default:
					return losses() > before
				}
			})
			if losses() == before {
				return longest
			}
			l.events.await(t, place, subscriber.EventResumed)
			return 0
		}
		// On a slow machine, a living broker may be silent for too long.
		longest := loseLarge()
		for begun := time.Now(); longest <= beat.Bound(); {
			if time.Since(begun) > patience {
				t.Fatalf("no connection was kept that had nothing to read for longer than %v:\n%v", beat.Bound(), &l.events)
			}
			t.Logf("nothing to read for %v, %d losses", longest, losses())
			longest = loseLarge()
		}
		t.Logf("nothing to read for %v, and the connection was kept", longest)

		// An MTU black hole: this message never arrives.
		place, before := l.events.len(), losses()
		must(t, host.Impair(fault.FromHost, fault.Impairment{Delay: delay, MTU: 600}))
		must(t, p.Publish(t.Context(), "news", bytes.Repeat([]byte{'l'}, 1200)))
		publish(func() bool { return losses() > before })
		known := l.events.await(t, place, subscriber.EventLost)
		checkCause(t, "subscriber", known, subscriber.CauseStalled)
		t.Logf("detected: %v; %+v", known.Loss, known.Loss.TCP)
	})
}
