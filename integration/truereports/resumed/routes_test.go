//go:build slow

package resumed_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/internal/testenv/eventlog"
)

// A server of a cluster answers again after a cut, and is killed while messages may still wait in its routes.
func TestWindowIncludesAnEarlierSilence(t *testing.T) {
	forEachDriver(t, func(t *testing.T, start startFunc) {
		// A cluster does not run in virtual time, but its name in the INFO is enough.
		b := natstest.Start(t, natstest.Config{Server: func(o *server.Options) { o.Cluster.Name = "shop" }})
		var events eventlog.Log
		start(t, b.Dial, &events)
		time.Sleep(5 * time.Second) // for the PONG that confirms the subscription

		cutAt := time.Now()
		b.BlackHole(t, brokertest.Both)
		time.Sleep(20 * time.Second)
		b.Heal(t)
		events.Next(t, connection.EventResumed)
		time.Sleep(5 * time.Second) // for new PONGs, after which the window would begin otherwise
		b.Kill(t)
		b.Restart(t)

		if e := events.Next(t, connection.EventResumed); e.DeafFrom.After(cutAt) {
			t.Errorf("want a window from %v: %v", cutAt, e)
		}
	})
}
