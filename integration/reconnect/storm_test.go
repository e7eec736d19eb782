//go:build slow

package reconnect_test

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A broker with thousands of clients is killed and started again. All of them reconnect, and use no more memory than
// before. internal/client checks in virtual time that their attempts are spread.
//
// The test does not run parallel to others: all clients are in this process.
func TestManyClientsComeBack(t *testing.T) {
	clients := testenv.Pick(0, 600, 10_000)
	if testenv.Race {
		clients = 500
	}
	brokers := lab.Brokers()
	if !testenv.Long() {
		brokers = []string{lab.Vigil}
	}
	for _, broker := range brokers {
		t.Run(broker, func(t *testing.T) {
			h := rig.NewHost(t, rig.OnLoopback, broker)
			herd := &herd{back: make([]time.Time, clients), losses: make(map[string]int)}
			got := new(rig.Numbers)
			subs := make([]*subscriber.Subscriber, clients)
			defer func() {
				inParallel(clients, func(i int) {
					if subs[i] != nil {
						_ = subs[i].Close()
					}
				})
			}()
			inParallel(clients, func(i int) {
				ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
				defer cancel()
				s, err := subscriber.Connect(ctx, h.URL(), subscriber.Config{AttemptTimeout: 15 * time.Second, Heartbeat: stormBeat, OnEvent: func(e subscriber.Event) { herd.note(i, e) }})
				if err != nil {
					t.Error(err)
					return
				}
				subs[i] = s
				if _, err = s.SubscribeFunc("numbers", func(m *subscriber.Msg) { got.Add(m.Data) }); err != nil {
					t.Error(err)
				}
				if err = s.Flush(ctx); err != nil {
					t.Error(err)
				}
			})
			if t.Failed() {
				return
			}
			// The second storm shows whether memory is lost. During the first one, stacks still grow.
			once := herd.storm(t, h)
			twice := herd.storm(t, h)
			t.Logf("memory of the clients: %d MiB, and %d MiB after another storm", once>>20, twice>>20)
			if twice > once+once/10 {
				t.Errorf("memory of the clients grew from %d to %d MiB", once>>20, twice>>20)
			}

			// Each client has its subscription exactly once.
			feed := rig.StartFeed(t, h, publisher.Config{Heartbeat: stormBeat}, "numbers", 1, 0)
			got.Await(t, 0)
			feed.Finish(t)
			testenv.Eventually(t, "every client has the first number", func() (met bool) {
				got.View(func() { met = got.Times[0] == clients })
				return met
			})
		})
	}
}

const (
	stormAway   = 500 * time.Millisecond // time without a broker
	stormBucket = 250 * time.Millisecond // interval of the histogram in the log
)

// stormBeat has a long bound: on two CPUs, ten thousand clients and their broker are sometimes late, which is not the
// subject of this test.
var stormBeat = heartbeat.Within(20 * time.Second)

// herd has the state of all clients.
type herd struct {
	rig.State
	back   []time.Time    // guarded by mu; when each client first reconnected in this storm, or zero
	missed int            // guarded by mu; clients that have not reconnected
	losses map[string]int // guarded by mu; losses of this storm, by cause
}

func (h *herd) note(i int, e subscriber.Event) {
	switch e.Kind {
	case subscriber.EventLost:
		h.Update(func() { h.losses[e.Loss.Cause.String()]++ })
	case subscriber.EventResumed:
		h.Update(func() {
			if h.back[i].IsZero() {
				h.back[i] = e.At
				h.missed--
			}
		})
	}
}

// storm kills the broker and starts it again. It waits until every client has reconnected, and returns the memory in
// use.
func (h *herd) storm(t *testing.T, broker *rig.Host) (memory uint64) {
	t.Helper()
	h.Update(func() {
		clear(h.back)
		clear(h.losses)
		h.missed = len(h.back)
	})
	broker.Proc.Kill()
	time.Sleep(stormAway) // the length of the fault
	broker.Start(t)
	up := time.Now()
	if !h.Reached(t, func() bool { return h.missed == 0 }) {
		h.View(func() { t.Fatalf("%d clients are not back; losses: %v", h.missed, h.losses) })
	}
	var buckets []int
	h.View(func() {
		for _, at := range h.back {
			k := max(0, int(at.Sub(up)/stormBucket))
			for len(buckets) <= k {
				buckets = append(buckets, 0)
			}
			buckets[k]++
		}
	})
	took := time.Duration(len(buckets)) * stormBucket
	peak := float64(slices.Max(buckets)) * float64(len(buckets)) / float64(len(h.back))
	t.Logf("%d clients back within %v; per %v %v: maximum %.1f times the mean; losses: %v",
		len(h.back), took, stormBucket, buckets, peak, h.losses)
	return inUse()
}

// inParallel calls f for 0 to n-1, with up to 64 calls at the same time.
func inParallel(n int, f func(i int)) {
	var wg sync.WaitGroup
	next := atomic.Int64{}
	for range 64 {
		wg.Go(func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				f(i)
			}
		})
	}
	wg.Wait()
}

// inUse returns the size of heap and stacks in use.
func inUse() uint64 {
	for range 4 { // a stack shrinks by half each time
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}
