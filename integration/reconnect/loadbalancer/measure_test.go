//go:build slow

package loadbalancer_test

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
)

const (
	subject  = "numbers"
	interval = 50 * time.Millisecond // between two messages
	// warmUp is the number of messages before the fault. HAProxy checks each server once in that time.
	warmUp = uint64(2 * time.Second / interval)
)

// result is the cost of a fault for one client.
type result struct {
	missed  int
	gap     time.Duration // the longest time between two messages
	isStale bool          // no message has arrived since the fault
}

// receiver records the numbered messages that a client gets.
type receiver struct {
	client
	events eventlog.Log

	mu sync.Mutex
	// Guarded by mu.
	numbers map[uint64]bool
	highest uint64
	lastAt  time.Time
	gap     time.Duration
}

func (r *receiver) add(payload []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if !r.lastAt.IsZero() {
		r.gap = max(r.gap, now.Sub(r.lastAt))
	}
	r.lastAt = now
	n := binary.BigEndian.Uint64(payload)
	r.numbers[n] = true
	r.highest = max(r.highest, n)
}

// awaitAfter waits for a message with a higher number than n.
func (r *receiver) awaitAfter(t *testing.T, n uint64) {
	t.Helper()
	hasArrived := testenv.Poll(func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.highest > n
	})
	if !hasArrived {
		t.Fatalf("%v: no message after number %d\n%v", r, n, &r.events)
	}
}

// result counts the missed messages from number first on. atFault is the last number that was published before the fault.
func (r *receiver) result(first, atFault uint64) result {
	r.mu.Lock()
	defer r.mu.Unlock()
	got := result{gap: r.gap, isStale: r.highest <= atFault}
	for n := first; n < r.highest; n++ {
		if !r.numbers[n] {
			got.missed++
		}
	}
	return got
}

// startPublisher publishes 1, 2, 3 and so on until the test ends. It returns the latest number.
func startPublisher(t *testing.T, server *cluster.Server) *atomic.Uint64 {
	var latest atomic.Uint64
	var publishing sync.WaitGroup
	publishing.Go(func() { // ends with the test
		for next := time.Now(); fault.Wait(t.Context(), time.Until(next)) == nil; next = next.Add(interval) {
			payload := binary.BigEndian.AppendUint64(nil, latest.Add(1))
			if err := server.Local.Publish(subject, payload); err != nil {
				t.Errorf("publish: %v", err)
				return
			}
		}
	})
	t.Cleanup(publishing.Wait)
	return &latest
}

// startReceivers subscribes all clients at the server, each through its own URL.
func startReceivers(t *testing.T, urls []string, server *cluster.Server) (receivers []*receiver) {
	for i, c := range clients {
		r := &receiver{client: c, numbers: map[uint64]bool{}}
		subscribe(t, r, urls[i], server)
		receivers = append(receivers, r)
	}
	for _, r := range receivers {
		if r.usesTwoServers() {
			r.events.Next(t, connection.EventProtected)
		}
	}
	return receivers
}

// measure applies a scenario to a new cluster. It checks and returns the result of each client.
func measure(t *testing.T, haproxy string, s scenario) (results []result) {
	servers := cluster.Start(t, cluster.Config{RouteSettings: fmt.Sprint("no_advertise: ", !s.isAnnounced)})
	if s.isAnnounced {
		servers.AwaitAnnounced()
	}
	failing := servers[0]
	urls, _ := startHAProxy(t, haproxy, servers)
	latest := startPublisher(t, servers[1])
	receivers := startReceivers(t, urls, failing)
	for _, r := range receivers {
		r.awaitAfter(t, warmUp)
	}

	first := latest.Load()
	if s.isPowerLoss() {
		testenv.Must(t, failing.Site.Vanish())
	} else {
		testenv.Must(t, failing.Process.Freeze())
	}
	atFault := latest.Load()
	end := time.Now().Add(s.pause)
	// On a busy machine, this makes a pause longer.
	for _, r := range receivers {
		if s.mustLeave(r.client) {
			r.awaitAfter(t, atFault)
		}
	}
	if !s.isPowerLoss() {
		time.Sleep(time.Until(end)) // the length of the fault
		testenv.Must(t, failing.Process.Thaw())
	}

	for _, r := range receivers {
		if !s.staysStale(r.client) {
			r.awaitAfter(t, latest.Load())
		}
		got := r.result(first, atFault)
		if err := s.check(r.client, got); err != nil {
			t.Errorf("%v: %v: %v\n%v", r, got, err, &r.events)
		}
		results = append(results, got)
	}
	return results
}
