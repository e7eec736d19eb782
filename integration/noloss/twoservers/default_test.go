//go:build slow

package twoservers_test

import (
	"testing"
	"time"

	"vigil/broker/brokertest/natstest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// wantCovered checks that the missed messages of a feed were published in the deaf window. The feed must have stopped.
// It must publish at the lost server, because a PONG of that server can overtake a message that is still in a route.
func wantCovered(t *testing.T, resumed subscriber.Event, f *feed, missed []int) {
	t.Helper()
	for _, n := range missed {
		if f.after[n].Before(resumed.DeafFrom) || f.before[n].After(resumed.DeafTo) {
			t.Errorf("missed message %d of %s, outside of the deaf window from %s to %s", n,
				f.before[n].Format(timeOfDay), resumed.DeafFrom.Format(timeOfDay), resumed.DeafTo.Format(timeOfDay))
		}
	}
}

// The main server pauses until it is suspect, which is much later than a doubt.
func TestNoSecondLineOpensNone(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, natstest.Config{})
	main, second := c.brokers[0], c.brokers[1]
	beat := heartbeat.Config{Idle: 500 * time.Millisecond, Interval: time.Second, Probes: 100}
	cl := c.connect(main.URL(), subscriber.Config{NoSecondLine: true, Heartbeat: beat})
	r := cl.subscribe("numbers")
	f := c.feed(second, "numbers")
	r.awaitMore(20)

	main.Freeze(t)
	cl.awaitEvent(subscriber.EventSuspect, nil)
	main.Thaw(t)
	r.wantAll(f.stop())
	if got := second.Transcript(""); got != "" {
		t.Errorf("the client has connected to the second server:\n%s", got)
	}
	if n := cl.Stats().Connection.SecondLines; n != 0 {
		t.Errorf("Stats counts %d second lines", n)
	}
}

// A silent server leaves its routes open, but a killed one closes them. So only the first puts queue groups at risk.
func TestQueueGroupsAtRisk(t *testing.T) {
	t.Parallel()
	for name, isSilent := range map[string]bool{"crash": true, "kill": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 2, natstest.Config{})
			cfg := subscriber.Config{PausedWait: -1}
			if !isSilent {
				cfg.Heartbeat = patientHeartbeat
			}
			cl := c.connect(c.urls(), cfg)
			main := cl.main()
			cl.subscribe("work", subscriber.Queue("workers"))
			testenv.Must(t, cl.Flush(patient(t)))

			if isSilent {
				main.Crash(t)
			} else {
				main.Kill(t)
			}
			if e := cl.awaitMove(main); e.QueueGroupsAtRisk != isSilent {
				t.Errorf("QueueGroupsAtRisk is %t: %v", e.QueueGroupsAtRisk, e)
			}
		})
	}
}

func TestConfirmedAtRisk(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ isConfirmed, isLameDuck, want bool }{
		"Confirmed":      {isConfirmed: true, want: true},
		"not Confirmed":  {},
		"lame duck mode": {isConfirmed: true, isLameDuck: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 2, natstest.Config{})
			ctx := patient(t)
			resumed := make(chan publisher.Event, 1)
			pub, err := publisher.Connect(ctx, c.urls(), publisher.Config{
				Confirmed: tc.isConfirmed, Heartbeat: patientHeartbeat, KeepTrying: true,
				OnEvent: func(e publisher.Event) {
					if e.Kind == publisher.EventResumed && len(resumed) == 0 {
						resumed <- e
					}
				},
			})
			testenv.Must(t, err)
			defer pub.Close()
			testenv.Must(t, pub.PublishSync(ctx, "numbers", payload(0, 16)))

			if main := c.at(pub.Status().Server); tc.isLameDuck {
				main.LameDuck(t)
			} else {
				main.Kill(t)
			}
			select {
			case e := <-resumed:
				if e.ConfirmedAtRisk != tc.want {
					t.Errorf("ConfirmedAtRisk is %t: %v", e.ConfirmedAtRisk, e)
				}
			case <-ctx.Done():
				t.Fatal("the publisher has not reconnected")
			}
		})
	}
}
