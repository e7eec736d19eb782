package subscriber_test

import (
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// countClientAllocations returns the allocations of all subscribers while f runs. It leaves out those of the broker,
// and those for pull requests, whose number depends on the scheduler.
func countClientAllocations(f func()) int64 {
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 1
	before := profiledClientAllocations()
	f()
	return profiledClientAllocations() - before
}

func profiledClientAllocations() (count int64) {
	runtime.GC() // updates the profile
	var records []runtime.MemProfileRecord
	n, isComplete := runtime.MemProfile(nil, true)
	for !isComplete {
		records = make([]runtime.MemProfileRecord, n+100)
		n, isComplete = runtime.MemProfile(records, true)
	}
	isInClient := func(pc uintptr) bool {
		name := runtime.FuncForPC(pc).Name()
		return strings.HasPrefix(name, "vigil/subscriber.") || strings.HasPrefix(name, "vigil/internal/client.")
	}
	isInPull := func(pc uintptr) bool { return strings.HasSuffix(runtime.FuncForPC(pc).Name(), ".sendPull") }
	for _, record := range records[:n] {
		if slices.ContainsFunc(record.Stack(), isInClient) && !slices.ContainsFunc(record.Stack(), isInPull) {
			count += record.AllocObjects
		}
	}
	return count
}

// With Reuse, a message needs no allocation of its own. No other test may run meanwhile.
func TestAcksAllocateLittle(t *testing.T) {
	if testenv.Race || runtime.GOOS != "linux" {
		t.Skip("the race detector allocates, and so does an ack that the caller cannot write itself")
	}
	const measured, limit = 5000, 0.25
	for _, c := range []struct {
		name string
		opts []subscriber.Option
	}{
		{"Durable", []subscriber.Option{asDurable, subscriber.Reuse()}},
		{"Workers", []subscriber.Option{asWorkers, subscriber.Concurrency(64), subscriber.Reuse()}},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := startStreaming(t, keepForBench)
			b.add(t, "S", map[string]any{"storage": "memory"}, "a")
			var handled atomic.Int64
			began := make(chan struct{})
			markBegun := sync.OnceFunc(func() { close(began) })
			hold := make(chan struct{})
			release := sync.OnceFunc(func() { close(hold) })
			defer release()
			done := make(chan struct{})
			for range measured - 1 {
				testenv.Must(t, b.pub.Publish(t.Context(), "a", nil))
			}
			b.store(t, "a", 0, 1) // waits for the others, too
			sub := connectReplay(t, b.url, subscriber.Config{})
			_, err := sub.SubscribeFunc("a", func(*subscriber.Msg) {
				markBegun()
				<-hold
				if handled.Add(1) == measured {
					close(done)
				}
			}, c.opts...)
			testenv.Must(t, err)
			testenv.Await(t, "the first message", began)
			testenv.Eventually(t, "several unacked messages", func() bool {
				return b.api(t, "CONSUMER.INFO.S.d", nil)["num_ack_pending"].(float64) > 1
			})
			allocations := countClientAllocations(func() {
				release()
				testenv.Await(t, "all messages", done)
			})
			got := float64(allocations) / measured
			if got > limit {
				t.Errorf("%.2f allocations for a message, want at most %.2f", got, limit)
			}
		})
	}
}

// The first regular check is after 500 ms.
func TestDurablePrefetchesEarlyOnlyWithoutOtherPrograms(t *testing.T) {
	for programs, want := range map[int]float64{1: 256, 2: 1} {
		t.Run(strconv.Itoa(programs), func(t *testing.T) {
			onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
				p.fill(t, "a", 500, 1)
				for range programs {
					p.program(t, taking(t, 10*time.Millisecond), asDurable)
					time.Sleep(100 * time.Millisecond)
				}
				time.Sleep(100 * time.Millisecond)
				got := p.api(t, "CONSUMER.INFO.S.d", nil)["config"].(map[string]any)["max_ack_pending"]
				if got != want {
					t.Errorf("max_ack_pending is %v, want %v", got, want)
				}
			})
		})
	}
}

// The server still counts the messages whose acks it lacks. They are no sign of another reader.
func TestSoleDurableKeepsItsPrefetchWithLateAcks(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		limit := func() float64 {
			return p.api(t, "CONSUMER.INFO.S.d", nil)["config"].(map[string]any)["max_ack_pending"].(float64)
		}
		p.delay = 50 * time.Millisecond
		p.fill(t, "a", 600, 1)
		p.program(t, func(*subscriber.Msg) {}, asDurable)
		testenv.Eventually(t, "a raised limit", func() bool { return limit() > 1 })
		p.dropsAcks.Store(true)
		for range 40 { // less than ack_wait
			time.Sleep(100 * time.Millisecond)
			if limit() == 1 {
				t.Fatal("the only reader has stopped fetching ahead")
			}
		}
	})
}
