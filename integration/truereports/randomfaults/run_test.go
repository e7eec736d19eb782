//go:build slow

package randomfaults

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// recoveryTimeout is the time that a client gets to end a subscription, or to recover from the faults. It allows for
// TCP's backoff after the longest cut.
const recoveryTimeout = 30 * time.Second

// run carries out one schedule.
type run struct {
	// Fixed after construction.
	schedule
	t       *testing.T
	start   time.Time
	servers cluster.Cluster
	tls     *tls.Config // of the clients; nil without TLS
	clients []*client   // in the order of subscriberKinds
	senders []*sender   // in the order of publisherKinds

	slowUntil atomic.Int64 // handlers block until this time

	publishing sync.Mutex         // held while one message is sent to all clients
	isDown     [cluster.Size]bool // guarded by publishing; the server may lose the messages of its publisher

	mu         sync.Mutex
	transcript strings.Builder // guarded by mu; t.Log would panic for an event after the end of the test
}

func play(t *testing.T, s schedule) (history, []observation, []publication) {
	r, h := newRun(t, s), history{schedule: s}
	stopPublishing := background(t, func(ctx context.Context) { h.sent = r.publish(ctx) })
	stopSenders := background(t, r.runSenders)
	stopShortSubs := background(t, r.makeShortSubs)
	time.Sleep(time.Second) // the length of the load before the first fault
	for _, f := range s.faults {
		time.Sleep(f.wait) // the time between two faults
		h.applied = append(h.applied, r.apply(f))
	}
	stopShortSubs()
	for _, s := range r.senders {
		s.awaitRecovery()
	}
	for _, c := range r.clients {
		c.awaitRecovery()
	}
	time.Sleep(time.Second) // the length of the load after the recovery
	stopPublishing()
	stopSenders()

	var observations []observation
	for _, c := range r.clients {
		if !c.receivesFromAll() {
			c.update(func(o *observation) { o.problem = "receives nothing from one of the servers" })
		}
		observations = append(observations, c.snapshot())
	}
	var publications []publication
	for _, s := range r.senders {
		publications = append(publications, s.finish())
	}
	return h, observations, publications
}

// newRun starts the cluster and the clients, and waits until these are ready.
func newRun(t *testing.T, s schedule) *run {
	r := &run{schedule: s, t: t}
	var ca *pki.Authority
	if s.hasTLS {
		ca = pki.New(t)
		r.tls = ca.Client()
	}
	r.servers = cluster.Start(t, cluster.Config{CA: ca})
	r.start = time.Now()
	t.Cleanup(r.printTranscript)
	for i, server := range r.servers {
		r.logf("server %d is %s", i, server.URL())
		r.setDelay(i, 0)
		if s.hasBystanders {
			_, err := server.Local.Subscribe("to.>", func(*nats.Msg) {})
			testenv.Must(t, err)
		}
	}
	for _, kind := range subscriberKinds {
		r.clients = append(r.clients, newClient(r, kind))
	}
	for _, kind := range publisherKinds {
		r.senders = append(r.senders, newSender(r, kind))
	}
	for _, c := range r.clients {
		if problem := c.awaitHealth(); problem != "" {
			t.Fatalf("%s before the faults: %s", c.kind, problem)
		}
		c.awaitSubscription()
	}
	return r
}

func (r *run) now() time.Duration { return time.Since(r.start) }

func (r *run) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(&r.transcript, "\n%7.3f %s", r.now().Seconds(), fmt.Sprintf(format, args...))
}

func (r *run) printTranscript() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.t.Logf("seconds since %s:%s", r.start.Format("15:04:05.000"), &r.transcript)
}

// awaitHandlers blocks during the fault slowHandlers.
func (r *run) awaitHandlers() { time.Sleep(time.Duration(r.slowUntil.Load()) - r.now()) }

// makeShortSubs gives all clients the same short subscriptions, until ctx ends.
func (r *run) makeShortSubs(ctx context.Context) {
	if !r.hasShortSubs {
		return
	}
	var all sync.WaitGroup
	for _, c := range r.clients {
		all.Go(func() { c.makeShortSubs(ctx, rand.New(rand.NewPCG(r.seed, 1))) })
	}
	all.Wait()
}

// runSenders gives each sender a goroutine, because Publish may block. It returns when ctx has ended.
func (r *run) runSenders(ctx context.Context) {
	var all sync.WaitGroup
	for _, s := range r.senders {
		all.Go(func() { s.sendUntilDone(ctx) })
	}
	all.Wait()
}

// publish sends each message to all clients, from the publishers in turn, until ctx ends.
func (r *run) publish(ctx context.Context) (sent []message) {
	random := rand.New(rand.NewPCG(r.seed, 2))
	for n := 0; fault.Wait(ctx, r.load.waitBefore(n, random)) == nil; n++ {
		server := r.publishers[n%len(r.publishers)]
		r.publishing.Lock()
		m := message{payload: r.load.payload(n, server, random), server: server, at: r.now(), isUnsure: r.isDown[server]}
		if m.isUnsure && r.load.hasEqualMessages() {
			r.publishing.Unlock()
			continue // it would make the count less exact
		}
		sent = append(sent, m)
		for _, c := range r.clients {
			err := r.servers[server].Local.Publish(c.subject(), []byte(m.payload))
			if err != nil && !m.isUnsure {
				r.t.Errorf("publish at server %d: %v", server, err)
			}
		}
		r.publishing.Unlock()
	}
	return sent
}

func (l load) waitBefore(n int, random *rand.Rand) time.Duration {
	const burstLength = 40
	switch {
	case l == sparse:
		return 2 * time.Second
	case l == bursts && n%burstLength == 0:
		return upTo(random, 2*burstLength*interval)
	case l == bursts:
		return 0
	}
	return interval
}

func (l load) payload(n, server int, random *rand.Rand) string {
	switch l {
	case oneValue:
		return "tick"
	case fewValues:
		return oneOf(random, "red", "yellow", "green")
	}
	return fmt.Sprintf("%d@server%d", n, server)
}

// background runs work in a goroutine. stop, or the end of the test, cancels its context and waits for it.
func background(t *testing.T, work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { work(ctx) })
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

// becomesTrue waits for up to recoveryTimeout. Unlike testenv.Eventually, it leaves the verdict to the checker.
func becomesTrue(holds func() bool) bool { return testenv.PollFor(recoveryTimeout, holds) }
