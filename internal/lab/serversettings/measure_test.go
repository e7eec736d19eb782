//go:build slow

package serversettings_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

const (
	interval  = 100 * time.Millisecond // between two messages
	quietTime = 2 * time.Minute        // without a fault
	deadTime  = 20 * time.Second       // after the power loss: a share of this length has not ended
)

// trial is one cluster. Server 0 fails, and the publisher is at server 1.
type trial struct {
	t          *testing.T
	servers    cluster.Cluster
	subscriber *nats.Conn // at server 0
	received   sync.Map   // its keys are the payloads
}

// measure applies one fault after the other to a new cluster.
func measure(t *testing.T, s setting, link fault.Impairment) []value {
	r := &trial{t: t, servers: cluster.Start(t, cluster.Config{RouteSettings: s.cluster})}
	for _, server := range r.servers {
		testenv.Must(t, server.Host.SetTCPRetries(s.tcpRetries))
	}
	failing := r.servers[0]
	testenv.Must(t, failing.Host.Impair(fault.Both, link))
	r.subscribe()

	pause := func(d time.Duration) { testenv.Must(t, failing.Process.Pause(d)) }
	cut := func(d time.Duration) {
		testenv.Must(t, failing.Host.Drop(fault.Both))
		time.Sleep(d) // the length of the fault
		testenv.Must(t, failing.Host.Heal())
	}
	return slices.Concat(
		r.cost("no fault", time.Sleep, quietTime),
		r.cost("pause", pause, 4*time.Second),
		r.cost("pause", pause, 8*time.Second),
		r.cost("cut", cut, 3*time.Second),
		r.cost("cut", cut, 6*time.Second),
		[]value{{"power loss: jobs are lost for, in s", r.deadShare().Seconds()}},
	)
}

// subscribe connects a subscriber that never leaves server 0. Its PINGs only detect that the server has ended the
// connection during a cut. By default, nats.go needs up to 2 minutes for that.
func (r *trial) subscribe() {
	var err error
	r.subscriber, err = natsclient.Connect(r.servers[0].URL(), nats.IgnoreDiscoveredServers(), nats.MaxReconnects(-1),
		nats.PingInterval(time.Second), nats.MaxPingsOutstanding(1000), nats.ErrorHandler(cluster.IgnoreError))
	testenv.Must(r.t, err)
	r.t.Cleanup(r.subscriber.Close)
	_, err = r.subscriber.Subscribe("news", r.handle)
	testenv.Must(r.t, err)
	r.awaitFlow("news")
}

func (r *trial) handle(m *nats.Msg) { r.received.Store(string(m.Data), true) }

func (r *trial) hasReceived(payload string) bool {
	_, ok := r.received.Load(payload)
	return ok
}

// awaitFlow waits until a new message arrives. All earlier ones have then arrived, or are lost.
func (r *trial) awaitFlow(subject string) {
	marker := nats.NewInbox()
	testenv.Eventually(r.t, "a message on "+subject, func() bool {
		testenv.Must(r.t, r.servers[1].Local.Publish(subject, []byte(marker)))
		time.Sleep(interval) // the rate of the load decides how soon TCP repeats a lost packet
		return r.hasReceived(marker)
	})
}

// missedDuring publishes while action runs. It returns when the missed messages were published, counted from its start.
func (r *trial) missedDuring(subject string, action func()) (missed []time.Duration) {
	sent, start := map[string]time.Duration{}, time.Now()
	ctx, stop := context.WithCancel(r.t.Context())
	var publishing sync.WaitGroup
	publishing.Go(func() { // ends with ctx
		for fault.Wait(ctx, interval) == nil {
			payload := nats.NewInbox()
			sent[payload] = time.Since(start)
			_ = r.servers[1].Local.Publish(subject, []byte(payload)) // awaitFlow fails, too
		}
	})
	action()
	stop()
	publishing.Wait()
	r.awaitFlow(subject)
	for payload, at := range sent {
		if !r.hasReceived(payload) {
			missed = append(missed, at)
		}
	}
	return missed
}

// cost measures a fault that server 0 survives.
func (r *trial) cost(kind string, apply func(time.Duration), length time.Duration) []value {
	routes, reconnects := r.servers[0].State().Routes, r.subscriber.Stats().Reconnects
	missed := r.missedDuring("news", func() {
		r.awaitFlow("news")
		apply(length)
		r.servers.AwaitRoutes()
		r.awaitFlow("news")
	})
	remaining := r.servers[0].State().Routes
	ended := slices.DeleteFunc(routes, func(id uint64) bool { return slices.Contains(remaining, id) })
	name := fmt.Sprintf("%s, %v: ", kind, length)
	return []value{
		{name + "messages missed", float64(len(missed))},
		{name + "routes ended, of 8", float64(len(ended))},
		{name + "reconnects", float64(r.subscriber.Stats().Reconnects - reconnects)},
	}
}

// deadShare returns the time from a power loss of server 0 to the last lost job of a queue group. The members are at
// servers 0 and 2.
func (r *trial) deadShare() time.Duration {
	_, err := r.subscriber.QueueSubscribe("jobs", "workers", r.handle)
	testenv.Must(r.t, err)
	r.awaitFlow("jobs")
	var hasJob atomic.Bool
	_, err = r.servers[2].Local.QueueSubscribe("jobs", "workers", func(m *nats.Msg) {
		hasJob.Store(true)
		r.handle(m)
	})
	testenv.Must(r.t, err)
	r.missedDuring("jobs", func() {
		testenv.Eventually(r.t, "a job at server 2", hasJob.Load)
		time.Sleep(5 * time.Second) // the length of the load from which TCP estimates its round trips
	})

	testenv.Must(r.t, r.servers[0].Host.Drop(fault.Both))
	r.servers[0].Host.Kill()
	missed := r.missedDuring("jobs", func() { time.Sleep(deadTime) }) // the length of the measurement
	if len(missed) == 0 {
		r.t.Fatal("the dead server had no share")
	}
	return slices.Max(missed)
}
