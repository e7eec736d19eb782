package netpoll

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// pollerRig is a poller with test clients. These write to pipes, and each of their worker turns
// calls a function of the test. A turn is one run of a client on a worker of the poller.
type pollerRig struct {
	*Poller
	t       *testing.T
	workers sync.WaitGroup
	alive   atomic.Int64 // workers
	// release is closed to end the turns that block.
	release chan struct{}
}

// newPollerRig starts a poller as on a machine with a number of CPUs.
func newPollerRig(t *testing.T, processors int) *pollerRig {
	r := &pollerRig{t: t, release: make(chan struct{})}
	var err error
	if r.Poller, err = New(processors, r.spawn); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *pollerRig) spawn(work func()) {
	r.alive.Add(1)
	r.workers.Go(func() {
		work()
		r.alive.Add(-1)
	})
}

// end ends all turns, checks that the poller becomes idle, and stops it.
func (r *pollerRig) end() {
	r.t.Helper()
	close(r.release)
	testenv.Eventually(r.t, "a poller at rest", func() bool {
		return r.IsIdle() && r.alive.Load() == int64(1+r.sleepers())
	})
	r.Stop()
	r.workers.Wait()
	r.Close()
}

func (r *pollerRig) sleepers() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sleeping
}

// turnClient is a client that calls do in each turn.
type turnClient struct {
	task Task
	fd   int
	rig  *pollerRig
	do   func()
	// greedy clients need another turn at once.
	greedy bool
}

// client returns a client that gets a turn when its pipe is writable.
func (r *pollerRig) client(do func()) *turnClient {
	var pipe [2]int
	if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		_ = syscall.Close(pipe[0])
		_ = syscall.Close(pipe[1])
	})
	c := &turnClient{fd: pipe[1], rig: r, do: do}
	c.task.handler = c
	return c
}

// ready adds the client's pipe to the poller. It is writable, so the client gets a turn.
func (c *turnClient) ready() {
	c.rig.t.Helper()
	if err := c.rig.add(&c.task, c.fd); err != nil {
		c.rig.t.Fatal(err)
	}
	if err := c.rig.watchWritable(c.fd); err != nil {
		c.rig.t.Fatal(err)
	}
}

func (c *turnClient) Turn(uint32) (left uint32) {
	c.do()
	if c.greedy {
		return syscall.EPOLLOUT
	}
	return 0
}

// isQueued reports whether the client waits for a turn, or is in one.
func (c *turnClient) isQueued() bool {
	c.rig.mu.Lock()
	defer c.rig.mu.Unlock()
	return c.task.queued
}

// If the turns on all workers wait, other clients still get turns. That is so for clients that are
// already queued, and for those with a new event from the kernel.
func TestPollerGoesOnWhileTurnsWait(t *testing.T) {
	for _, processors := range []int{1, 2, 4} {
		for _, from := range []string{"posted", "from the kernel"} {
			t.Run(fmt.Sprintf("%d, %s", processors, from), func(t *testing.T) {
				r := newPollerRig(t, processors)
				defer r.end()
				var waiting atomic.Int64
				for range 3 * processors {
					r.client(func() {
						r.RunBlocking(func() {
							waiting.Add(1)
							<-r.release
						})
					}).ready()
				}
				testenv.Eventually(t, "all turns wait", func() bool { return int(waiting.Load()) == 3*processors })
				done := make(chan struct{})
				c := r.client(func() { close(done) })
				if from == "posted" {
					r.post(&c.task, syscall.EPOLLOUT)
				} else {
					c.ready()
				}
				testenv.Await(t, "a turn while all others wait", done)
			})
		}
	}
}

// During a long turn that has called KeepPolling, another worker checks for new events.
func TestPollerChecksEventsDuringALongRead(t *testing.T) {
	r := newPollerRig(t, 2)
	defer r.end()
	busy := make(chan struct{})
	r.client(func() {
		r.KeepPolling()
		close(busy)
		<-r.release
	}).ready()
	testenv.Await(t, "the long turn", busy)
	done := make(chan struct{})
	r.client(func() { close(done) }).ready()
	testenv.Await(t, "a turn during a long one", done)
}

// A large batch wakes another worker only if clients have recently sent single messages.
func TestPollerDuringLargeBatches(t *testing.T) {
	for _, interactive := range []bool{false, true} {
		r := newPollerRig(t, 2)
		r.largeBatches.Store(recentBatches)
		if interactive {
			r.CountSmallBatch()
		}
		busy, next, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
		r.client(func() {
			r.BeginLargeBatch()
			close(busy)
			<-next
		}).ready()
		testenv.Await(t, "the large batch", busy)
		r.client(func() { close(done) }).ready()
		if interactive {
			testenv.Await(t, "a turn during the large batch", done)
		} else if r.alive.Load() != 1 {
			t.Errorf("%d workers, want one", r.alive.Load())
		}
		close(next)
		testenv.Await(t, "a turn after the large batch", done)
		r.end()
	}
}

// At most as many turns run at a time as there are CPUs, and a client has only one at a time.
func TestPollerRunsAsManyTurnsAsProcessors(t *testing.T) {
	const processors, clients, each = 2, 20, 500
	r := newPollerRig(t, processors)
	defer r.end()
	var running, most atomic.Int64
	var turns [clients]struct{ running, total atomic.Int64 }
	for i := range clients {
		var c *turnClient
		c = r.client(func() {
			if n := running.Add(1); n > most.Load() {
				most.Store(n)
			}
			if turns[i].running.Add(1) > 1 {
				t.Error("a client has two turns at once")
			}
			runtime.Gosched()
			turns[i].running.Add(-1)
			running.Add(-1)
			c.greedy = turns[i].total.Add(1) < each
		})
		c.ready()
	}
	for i := range turns {
		testenv.Eventually(t, "all turns", func() bool { return turns[i].total.Load() == each })
	}
	if n := most.Load(); n > processors {
		t.Errorf("%d turns ran at once, want %d", n, processors)
	}
}

// A client that becomes ready is queued once, after the clients that are ready already. It does not
// matter how many turns these need. All of them get the same number of turns.
func TestPollerIsFair(t *testing.T) {
	const greedy, rounds = 50, 100
	// A single worker both runs turns and checks for events. So the limit is exact: an event is
	// seen after at most turnsPerPoll turns.
	r := newPollerRig(t, 1)
	defer r.end()
	var turns atomic.Int64
	var each [greedy]atomic.Int64
	var over atomic.Bool
	begin := make(chan struct{})
	for i := range each {
		var c *turnClient
		c = r.client(func() {
			<-begin // so that all start at the same time
			turns.Add(1)
			each[i].Add(1)
			c.greedy = !over.Load()
		})
		c.ready()
	}
	close(begin)
	defer over.Store(true)
	at := make(chan int64, 1)
	quiet := r.client(func() { at <- turns.Load() })
	quiet.ready()
	awaitTurn := func() int64 {
		t.Helper()
		select {
		case n := <-at:
			return n
		case <-time.After(testenv.Patience):
			t.Fatal("a client among greedy ones has no turn")
			return 0
		}
	}
	awaitTurn() // from now on no worker waits in the kernel
	for range rounds {
		testenv.Eventually(t, "the end of the turn", func() bool { return !quiet.isQueued() })
		if err := r.watchWritable(quiet.fd); err != nil {
			t.Fatal(err)
		}
		ready := turns.Load()
		if waited := awaitTurn() - ready; waited > greedy+2*turnsPerPoll {
			t.Fatalf("a client waited for %d turns, with %d greedy clients", waited, greedy)
		}
	}
	all := turns.Load()
	for i := range each {
		if n := each[i].Load(); n < all/greedy/2 {
			t.Errorf("a greedy client had %d of %d turns", n, all)
		}
	}
}
