package broker

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/internal/testenv"
)

// checkLedger waits until no memory is charged to any client.
func checkLedger(t *testing.T, b *Broker) {
	t.Helper()
	if !testenv.Poll(func() bool { return heldByAll(b) == 0 }) {
		t.Fatalf("%d bytes are still charged", heldByAll(b))
	}
}

// A client's memory is charged while the client holds it, and no longer.
func TestLedgerFollowsWhatIsHeld(t *testing.T) {
	b := startTest(t, Config{})
	conn := rawConn(t, b)
	c := b.clientOf(conn)
	expect := func(at string, least, most int64) {
		t.Helper()
		if share := c.Memory.Held(); share < least || share > most || heldByAll(b) != share {
			t.Errorf("%s: %d bytes are charged, %d in all, want %d to %d", at, share, heldByAll(b), least, most)
		}
	}
	// Without a poller, the buffer of a PONG is charged until its write has returned.
	awaitWritten := func() {
		testenv.Eventually(t, "an empty write queue", func() bool { return c.Out.PendingBytes() == 0 })
	}
	flush := func(text string) {
		rawFlush(t, conn, text)
		awaitWritten()
	}
	awaitWritten()
	const routeCost = 250 // in bytes, as package delivery estimates it
	expect("nothing", 0, 0)
	flush("SUB a.b.c 1\r\n")
	one := c.Memory.Held()
	expect("a subscription", 220, 440)
	flush("SUB a.b.c 2\r\nSUB a.b.c 2\r\n")
	expect("two", 2*one, 2*one)
	flush("UNSUB 2\r\n")
	expect("one again", one, one)
	flush("PUB b.c 0\r\n\r\n")
	expect("a route", one+routeCost, one+2*routeCost)
	route := c.Memory.Held() - one
	flush("UNSUB 1\r\n")
	expect("none", route, route)
	if _, err := io.WriteString(conn, "PUB x 1000000\r\n"+strings.Repeat("x", 70_000)); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(testPatience)
	for c.Memory.Held() < 70_000 && time.Now().Before(deadline) {
		runtime.Gosched()
	}
	expect("an unfinished message", 70_000, 300_000)
	flush(strings.Repeat("x", 930_000) + "\r\n")
	if now, peak := b.MemoryHeld(); now != c.Memory.Held() || peak < 70_000 {
		t.Errorf("MemoryHeld returns %d bytes, peak %d; %d are charged", now, peak, c.Memory.Held())
	}
	expect("a finished one", 0, 2*routeCost+route)
	if now, peak := b.MemoryHeld(); peak != now {
		t.Errorf("second call of MemoryHeld: %d bytes, peak %d", now, peak)
	}
	conn.Close()
	awaitCount(t, b, 0)
	checkLedger(t, b)
}

// A read often ends inside an operation. If the client were then charged for the whole read buffer,
// it could be evicted before clients that keep such a buffer.
func TestShortRestOfAReadIsChargedLittle(t *testing.T) {
	b := startTest(t, Config{})
	conn := rawConn(t, b)
	if _, err := io.WriteString(conn, "PUB a 5\r\nhel"); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the rest is charged", func() bool { return b.clientOf(conn).Memory.Held() > 0 })
	rawFlush(t, conn, "lo\r\n")
	const limit = 4 * mem.MinBuffer
	if _, peak := b.MemoryHeld(); peak > limit {
		t.Errorf("up to %d bytes were charged, want at most %d", peak, limit)
	}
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
	if greedy.reason != closing.MemoryBudget {
		t.Errorf("closed as %q, want %q", greedy.reason, closing.MemoryBudget)
	}
	rawFlush(t, modest, "")
	if held := heldByAll(b); held > budget {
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
	greedy.Memory.Charge(10 << 20)
	modest.Memory.Charge(1 << 20)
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
	if !greedy.Memory.IsEvicted() || modest.Memory.IsEvicted() {
		t.Errorf("evicted: %t and %t, want only the first", greedy.Memory.IsEvicted(), modest.Memory.IsEvicted())
	}
	reload(-1)
	modest.Memory.Charge(10 << 20)
	modest.Memory.Check()
	if modest.Memory.IsEvicted() {
		t.Error("a client was evicted without a limit")
	}
}

// TestSubscriptionCost compares the memory that subscriptions use with what is charged
// for them. It measures in a separate process, because other tests allocate and free
// memory in this one.
func TestSubscriptionCost(t *testing.T) {
	testenv.NeedAll(t)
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
			c.Memory.Join(mem.NewBudget(1<<40, nil))
			before := heapInUse()
			for i := range n {
				c.feed(t, shape.input(i))
			}
			took := heapInUse() - before
			charged := int(c.Memory.Held())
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

func TestDefaultMemoryBudget(t *testing.T) {
	if cfg := (Config{}).WithDefaults(); cfg.MemoryBudget < 4*cfg.MaxPayload || cfg.validate() != nil {
		t.Errorf("the default budget is %d: %v", cfg.MemoryBudget, cfg.validate())
	}
}

// heldByAll returns the memory that is charged to all clients. It resets the peak.
func heldByAll(b *Broker) int64 {
	now, _ := b.MemoryHeld()
	return now
}
