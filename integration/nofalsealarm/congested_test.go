//go:build slow

package nofalsealarm_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/subscriber"
)

// 4 Mbit/s of messages are sent over a link of 1 Mbit/s. That must not look like a dead broker: all arriving data is a
// sign of life, although PONGs wait behind megabytes. nats.go, which only counts PONGs, is tested for comparison.
func TestCongestedLink(t *testing.T) {
	t.Parallel()
	length := testenv.Pick(0, 8*time.Second, time.Minute)
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewFeedingHost(t, mode, broker, "numbers:1000") // every 2 ms: 4 Mbit/s
		host, err := h.Site.Host()
		testenv.Must(t, err)
		beat := heartbeat.Within(3 * time.Second)
		l := rig.Listen(t, h, subscriber.Config{Heartbeat: beat})
		got := l.Collect(t, "numbers", "")
		got.Await(t, 10)
		var stale atomic.Int64
		stock, err := natsclient.Connect(h.URL(), nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2), nats.MaxReconnects(-1),
			nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
				if err == nats.ErrStaleConnection {
					stale.Add(1)
				}
			}))
		testenv.Must(t, err)
		defer stock.Close()
		_, err = stock.Subscribe("numbers", func(*nats.Msg) {})
		testenv.Must(t, err)

		testenv.Must(t, host.Impair(fault.FromHost, fault.Impairment{Rate: 1e6, Queue: 30_000}))
		start, place := time.Now(), len(got.List(t))
		oldest := time.Duration(0)
		look := time.NewTicker(100 * time.Millisecond)
		defer look.Stop()
		for time.Since(start) < length {
			<-look.C
			oldest = max(oldest, l.Status().PongAge)
		}
		rig.CheckNoFalseAlarm(t, l)
		n := len(got.List(t)) - place
		if n == 0 {
			t.Error("no message arrived")
		}
		if oldest < beat.Bound() {
			t.Errorf("the oldest PONG was awaited for %v: the link was not congested", oldest)
		}
		t.Logf("in %v: %d messages arrived, PONGs were awaited for up to %v, %d times suspect and no loss; nats.go with 1 s and 2 PINGs: %d losses",
			length, n, oldest, len(l.Events.All(subscriber.EventSuspect)), stale.Load())
		testenv.Must(t, host.Impair(fault.FromHost, fault.Impairment{}))
	})
}
