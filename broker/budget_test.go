package broker

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// Clients are closed in the right order, and only as many as necessary.
func TestGreediest(t *testing.T) {
	list := func() []clientMemory {
		return []clientMemory{
			{id: 1, bytes: 100},
			{id: 2, bytes: 300},
			{id: 3, bytes: 1600, active: true}, // counts as 200
			{id: 4, bytes: 300},
			{id: 5, bytes: 200},
			{id: 6, bytes: 10},
		}
	}
	for excess, want := range map[int64][]uint64{
		0:         nil,
		-5:        nil,
		1:         {4}, // of equal clients, the younger one
		300:       {4},
		301:       {4, 2},
		601:       {4, 2, 3}, // at the same weight, the one that holds more
		2201:      {4, 2, 3, 5},
		1_000_000: {4, 2, 3, 5, 1, 6},
	} {
		var got []uint64
		for _, h := range chooseEvicted(list(), excess) {
			got = append(got, h.id)
		}
		if !slices.Equal(got, want) {
			t.Errorf("excess %d: %v go, want %v", excess, got, want)
		}
	}
}

// The result equals that of a plain sort, whatever the order of the list.
func TestGreediestIsDeterministic(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		var list []clientMemory
		for id := range uint64(50) {
			list = append(list, clientMemory{id: id, bytes: 1 + r.Int64N(20), active: r.IntN(2) == 0})
		}
		excess := r.Int64N(400)
		sorted := slices.Clone(list)
		slices.SortFunc(sorted, func(a, b clientMemory) int {
			return cmp.Or(cmp.Compare(b.weight(), a.weight()), cmp.Compare(b.bytes, a.bytes), cmp.Compare(b.id, a.id))
		})
		var want []clientMemory
		for freed := int64(0); freed < excess; {
			want = append(want, sorted[len(want)])
			freed += want[len(want)-1].bytes
		}
		r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		if got := chooseEvicted(list, excess); !slices.Equal(got, want) {
			t.Fatalf("seed %d: %v go, want %v", seed, got, want)
		}
	}
}

// checkLedger waits until no memory is charged to any client.
func checkLedger(t *testing.T, b *Broker) {
	t.Helper()
	deadline := time.After(testPatience)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for b.memory.held.Load() != 0 {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("%d bytes are still charged", b.memory.held.Load())
		}
	}
}

// A client's memory is charged while the client holds it, and no longer.
func TestLedgerFollowsWhatIsHeld(t *testing.T) {
	b := startTest(t, Config{})
	conn := rawConn(t, b)
	c := b.clientOf(conn)
	expect := func(at string, least, most int64) {
		t.Helper()
		if share := c.memory.held.Load(); share < least || share > most || b.memory.held.Load() != share {
			t.Errorf("%s: %d bytes are charged, %d in all, want %d to %d", at, share, b.memory.held.Load(), least, most)
		}
	}
	expect("nothing", 0, 0)
	rawFlush(t, conn, "SUB a.b.c 1\r\n")
	one := c.memory.held.Load()
	expect("a subscription", subscriptionCost, subscriptionCost+4*tokenCost)
	rawFlush(t, conn, "SUB a.b.c 2\r\nSUB a.b.c 2\r\n")
	expect("two", 2*one, 2*one)
	rawFlush(t, conn, "UNSUB 2\r\n")
	expect("one again", one, one)
	rawFlush(t, conn, "PUB b.c 0\r\n\r\n")
	expect("a route", one+routeCost, one+2*routeCost)
	route := c.memory.held.Load() - one
	rawFlush(t, conn, "UNSUB 1\r\n")
	expect("none", route, route)
	if _, err := io.WriteString(conn, "PUB x 1000000\r\n"+strings.Repeat("x", 70_000)); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(testPatience)
	for c.memory.held.Load() < 70_000 && time.Now().Before(deadline) {
		runtime.Gosched()
	}
	expect("an unfinished message", 70_000, 300_000)
	rawFlush(t, conn, strings.Repeat("x", 930_000)+"\r\n")
	expect("a finished one", 0, 2*routeCost+route)
	if now, peak := b.MemoryHeld(); now != c.memory.held.Load() || peak < 70_000 {
		t.Errorf("MemoryHeld returns %d bytes, peak %d; %d are charged", now, peak, c.memory.held.Load())
	}
	if now, peak := b.MemoryHeld(); peak != now {
		t.Errorf("second call of MemoryHeld: %d bytes, peak %d", now, peak)
	}
	conn.Close()
	awaitCount(t, b, 0)
	checkLedger(t, b)
}

// The client that holds the most memory is closed with the right reason, and its memory
// is freed. The others stay.
func TestBudgetClosesTheGreediest(t *testing.T) {
	const budget = 8 << 20
	b := startTest(t, Config{MemoryBudget: budget})
	modest, stuck := rawConn(t, b), rawConn(t, b)
	rawFlush(t, modest, "SUB b 1\r\nSUB c 2\r\n")
	rawFlush(t, stuck, "SUB a 1\r\n")
	greedy := b.clientOf(stuck)
	pub := rawConn(t, b)
	message := fmt.Sprintf("PUB a %d\r\n%s\r\n", 1<<20, strings.Repeat("x", 1<<20))
	for range 40 { // the socket takes a part of it
		if _, err := io.WriteString(pub, message); err != nil {
			t.Fatal(err)
		}
	}
	rawFlush(t, pub, "PUB b 5\r\nhello\r\n")
	awaitCount(t, b, 2)
	if greedy.reason != memoryBudget {
		t.Errorf("closed as %q, want %q", greedy.reason, memoryBudget)
	}
	rawFlush(t, modest, "")
	if held := b.memory.held.Load(); held > budget {
		t.Errorf("%d bytes are charged, the budget is %d", held, budget)
	}
	modest.Close()
	pub.Close()
	awaitCount(t, b, 0)
	checkLedger(t, b)
}

// Reload applies a changed budget at once.
func TestReloadChangesBudget(t *testing.T) {
	b := startTest(t, Config{MemoryBudget: 64 << 20})
	greedy, modest := b.clientOf(rawConn(t, b)), b.clientOf(rawConn(t, b))
	greedy.memory.charge(10 << 20)
	modest.memory.charge(1 << 20)
	reload := func(budget int) {
		t.Helper()
		if err := b.Reload(Config{Port: RandomPort, MemoryBudget: budget}); err != nil {
			t.Fatal(err)
		}
		if got := b.MemoryBudget(); got != budget {
			t.Errorf("the budget is %d, want %d", got, budget)
		}
	}
	reload(8 << 20)
	if !greedy.memory.isEvicted() || modest.memory.isEvicted() {
		t.Errorf("evicted: %t and %t, want only the first", greedy.memory.isEvicted(), modest.memory.isEvicted())
	}
	reload(-1)
	modest.memory.charge(10 << 20)
	modest.memory.check()
	if modest.memory.isEvicted() {
		t.Error("a client was evicted without a limit")
	}
}

// TestSubscriptionCost compares the memory that subscriptions use with what is charged
// for them. It measures in a separate process, because other tests allocate and free
// memory in this one.
func TestSubscriptionCost(t *testing.T) {
	const alone = "VIGIL_BROKER_TEST_ALONE"
	if os.Getenv(alone) == "" {
		t.Parallel()
		cmd := exec.Command(os.Args[0], "-test.run=^TestSubscriptionCost$", "-test.v")
		cmd.Env = append(os.Environ(), alone+"=yes")
		out, err := cmd.CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Error(err)
		}
		return
	}
	const n = 15_000 // slightly above the size at which maps of 2^14 entries grow
	for _, shape := range []struct {
		name  string
		input func(i int) string
		most  float64 // limit for charged bytes per used byte
	}{
		{"one subject", func(i int) string { return fmt.Sprintf("SUB orders.new %d\r\n", i) }, 3},
		{"flat", func(i int) string { return fmt.Sprintf("SUB s%d %d\r\n", i, i) }, 3},
		{"ten levels each", func(i int) string { return fmt.Sprintf("SUB s%d.b.c.d.e.f.g.h.i.j %d\r\n", i, i) }, 3},
		{"wildcards", func(i int) string { return fmt.Sprintf("SUB s%d.*.> %d\r\n", i, i) }, 3},
		{"deep wildcards", func(i int) string { return fmt.Sprintf("SUB s%d.b.c.d.e.f.g.h.i.* %d\r\n", i, i) }, 4},
		{"deep wildcards in pairs", func(i int) string {
			return fmt.Sprintf("SUB s%d.b.c.d.e.f.g.h.i.%c %d\r\n", i/2, "*>"[i%2], i)
		}, 3},
		{"wide wildcards", func(i int) string { return fmt.Sprintf("SUB *.orders.%d %d\r\n", i, i) }, 4},
		{"queue groups", func(i int) string { return fmt.Sprintf("SUB s%d q%d %d\r\n", i, i, i) }, 3},
	} {
		t.Run(shape.name, func(t *testing.T) {
			b := benchBroker()
			c := discardClient(t, b, 1, quietConnect)
			c.memory.limiter = newMemoryLimiter(1<<40, func() []*client { return nil })
			before := heapInUse()
			for i := range n {
				c.feed(t, shape.input(i))
			}
			took := heapInUse() - before
			charged := int(c.memory.held.Load())
			t.Logf("%d bytes each, charged %d", took/n, charged/n)
			if charged < took || float64(charged) > shape.most*float64(took) {
				t.Errorf("%d bytes are charged, %d are taken, want 1 to %.0f times as much", charged, took, shape.most)
			}
			runtime.KeepAlive(b)
		})
	}
}

func heapInUse() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
