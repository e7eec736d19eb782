package broker

import (
	"container/heap"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"vigil/broker/internal/service"
)

// memoryLimiter limits the memory that the broker uses for all clients together
// (Config.MemoryBudget). This memory is counted:
//
//   - queued output, by the capacity of its buffers
//   - input that has not arrived completely
//   - subscriptions
//   - cached routes of publishers
//
// Above the budget, the broker closes the connections of the clients that use most: it evicts them.
// See chooseEvicted for the order.
//
// Memory is counted per batch, per subscription and per queued buffer, never per message. Counting
// takes two atomic additions. Output that is sent at once is not counted.
type memoryLimiter struct {
	clients func() []*client // fixed after construction
	budget  atomic.Int64     // bytes; math.MaxInt64 is no limit

	// held is the memory in use for all clients that are not evicted, in bytes. freeing is the
	// memory of evicted clients that is not free yet.
	held, freeing atomic.Int64
	// peak is the highest value of held since the last call of MemoryHeld. It may miss memory that
	// is counted during that call.
	peak atomic.Int64

	// mu is held while a caller chooses the clients to evict, so that only one does it at a time.
	// The caller takes Broker.mu and outbox.mu while it holds mu.
	mu sync.Mutex
}

// memoryAccount counts the memory in use for one client. The methods of a nil memoryAccount count
// nothing.
type memoryAccount struct {
	limiter *memoryLimiter
	// held is the memory in use for the client, in bytes. For an evicted client, it has the
	// special value evicted.
	held atomic.Int64
	// freeing is the client's part of memoryLimiter.freeing. memoryLimiter.mu guards it.
	freeing int64
	// heldBefore is the value of held at the last call of mustPause. It belongs to the client's
	// read loop.
	heldBefore int64
}

// evicted is the value of memoryAccount.held for an evicted client: its connection is being closed
// to free its memory, and nothing is counted for it any more.
const evicted = math.MinInt64

// An eviction frees more than necessary: afterwards, 1/budgetMargin of the budget is unused. So the
// next eviction is not due at once. This saves CPU time, because each eviction looks at all
// clients.
const budgetMargin = 8

func newMemoryLimiter(budget int, clients func() []*client) *memoryLimiter {
	l := &memoryLimiter{clients: clients}
	l.setBudget(budget)
	return l
}

// setBudget changes the budget, in bytes. A negative value is no limit. The caller must call check
// afterwards.
func (l *memoryLimiter) setBudget(budget int) {
	limit := int64(budget)
	if limit < 0 {
		limit = math.MaxInt64
	}
	l.budget.Store(limit)
}

// charge adds delta bytes, which may be negative, to the memory of the client. The caller may hold
// locks. After it has released them, it must call check.
func (a *memoryAccount) charge(delta int) {
	if a == nil || a.limiter == nil || delta == 0 {
		return
	}
	for {
		held := a.held.Load()
		if held == evicted {
			return
		}
		if a.held.CompareAndSwap(held, held+int64(delta)) {
			a.limiter.updatePeak(a.limiter.held.Add(int64(delta)))
			return
		}
	}
}

// updatePeak sets peak to held if held is higher.
func (l *memoryLimiter) updatePeak(held int64) {
	for peak := l.peak.Load(); held > peak; peak = l.peak.Load() {
		if l.peak.CompareAndSwap(peak, held) {
			return
		}
	}
}

// check evicts clients if the budget is exceeded. The caller's own client may be one of them. The
// caller must hold no lock.
func (a *memoryAccount) check() {
	if a != nil && a.limiter != nil {
		a.limiter.check()
	}
}

// check is the same as memoryAccount.check, for callers without a client.
func (l *memoryLimiter) check() {
	if l.held.Load() <= l.budget.Load() {
		return
	}
	for _, c := range l.evict() {
		c.close(memoryBudget)
		c.out.discard()
	}
}

// freed must be called when all memory of a client is free. For an evicted client, the memory then
// no longer counts as freeing.
func (a *memoryAccount) freed() {
	if a.limiter == nil || !a.isEvicted() {
		return
	}
	a.limiter.mu.Lock()
	defer a.limiter.mu.Unlock()
	a.limiter.freeing.Add(-a.freeing)
	a.freeing = 0
}

// mustPause reports whether the read loop must call pause before it reads on. It must pause if both
// of these are true: much memory of evicted clients is not free yet, and its own client uses more
// memory than at the last call. Without the pause, clients could take memory faster than it becomes
// free.
func (a *memoryAccount) mustPause() bool {
	held := a.held.Load()
	grown := held > a.heldBefore
	a.heldBefore = held
	return grown && a.limiter != nil && a.limiter.muchFreeing()
}

// muchFreeing reports whether evicted clients still use more than a sixteenth of the budget.
func (l *memoryLimiter) muchFreeing() bool { return l.freeing.Load() > l.budget.Load()/16 }

// pause waits until evicted clients have freed most of their memory, or until the deadline. If its own
// client is evicted, pause returns, so that the read loop can free the client's memory.
func (a *memoryAccount) pause(deadline time.Time) {
	for !a.isEvicted() && a.limiter.muchFreeing() && time.Now().Before(deadline) {
		time.Sleep(time.Millisecond)
	}
}

// halfFull reports whether more than half of the budget is in use. Publishers then wait for a slow
// subscriber when its queue is still short, see highWaterLocked. So subscribers that keep up use
// little memory, and are not evicted.
func (a *memoryAccount) halfFull() bool {
	return a != nil && a.limiter != nil && a.limiter.held.Load() > a.limiter.budget.Load()/2
}

// isEvicted reports whether the client is evicted: its connection is being closed to free its
// memory.
func (a *memoryAccount) isEvicted() bool { return a.held.Load() == evicted }

// evict chooses the clients to close, and counts their memory as freeing. It returns nil if the
// budget is not exceeded. The caller must close the clients.
func (l *memoryLimiter) evict() []*client {
	l.mu.Lock()
	defer l.mu.Unlock()
	held, budget := l.held.Load(), l.budget.Load()
	if held <= budget {
		return nil
	}
	clients := l.clients()
	list := make([]clientMemory, 0, len(clients))
	now := time.Now()
	for i, c := range clients {
		if bytes := c.memory.held.Load(); bytes > 0 {
			list = append(list, clientMemory{index: i, id: c.id, bytes: bytes, active: c.active(now)})
		}
	}
	var closing []*client
	for _, m := range chooseEvicted(list, held-(budget-budget/budgetMargin)) {
		c := clients[m.index]
		if bytes := c.memory.held.Swap(evicted); bytes != evicted {
			l.held.Add(-bytes)
			c.memory.freeing = bytes
			l.freeing.Add(bytes)
			closing = append(closing, c)
		}
	}
	return closing
}

// activeFor is how long a client counts as active after it has sent or received data.
const activeFor = 50 * time.Millisecond

// active reports whether the client has sent or received data within the last activeFor.
func (c *client) active(now time.Time) bool {
	lastRead := c.broker.started.Add(time.Duration(c.lastRead.Load()))
	return now.Sub(lastRead) < activeFor || c.out.progressing(now)
}

// progressing reports whether output is queued, and the connection has taken some of it
// within the last activeFor.
func (o *outbox) progressing(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.pending > 0 && !o.lastProgress.IsZero() && now.Sub(o.lastProgress) < activeFor
}

// clientMemory is the memory in use for one client.
type clientMemory struct {
	index  int // in the caller's list of clients
	id     uint64
	bytes  int64
	active bool
}

// weight returns the memory of the client, or an eighth of it if the connection is active. So an
// active client is closed later than a stuck one with as much memory, but long before a stuck one
// with little.
func (m clientMemory) weight() int64 {
	if m.active {
		return m.bytes / 8
	}
	return m.bytes
}

// closedBefore defines the order in which clients are closed: those with the highest weight first,
// then those with the most memory, then the latest ones.
func (m clientMemory) closedBefore(other clientMemory) bool {
	switch a, b := m.weight(), other.weight(); {
	case a != b:
		return a > b
	case m.bytes != other.bytes:
		return m.bytes > other.bytes
	}
	return m.id > other.id
}

// chooseEvicted returns the clients to close so that at least excess bytes become free. It may
// reorder list.
func chooseEvicted(list []clientMemory, excess int64) []clientMemory {
	var chosen []clientMemory
	order := evictionHeap(list)
	heap.Init(&order)
	for excess > 0 && len(order) > 0 {
		m := heap.Pop(&order).(clientMemory)
		chosen = append(chosen, m)
		excess -= m.bytes
	}
	return chosen
}

// evictionHeap is a heap of clients. The client to close first is on top.
type evictionHeap []clientMemory

func (h evictionHeap) Len() int           { return len(h) }
func (h evictionHeap) Less(i, j int) bool { return h[i].closedBefore(h[j]) }
func (h evictionHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *evictionHeap) Push(x any) { *h = append(*h, x.(clientMemory)) }

// Pop implements heap.Interface.
func (h *evictionHeap) Pop() any {
	last := len(*h) - 1
	m := (*h)[last]
	*h = (*h)[:last]
	return m
}

// MemoryBudget returns the effective Config.MemoryBudget, in bytes. A negative value is no limit.
func (b *Broker) MemoryBudget() int { return b.cfg().MemoryBudget }

// MemoryHeld returns how much of the memory budget is in use now, and the peak since the last call,
// in bytes. It also works without a limit. Each call resets the peak, so only one part of a program
// may call it. [Broker.ManageMemory] calls it, too.
func (b *Broker) MemoryHeld() (now, peak int64) {
	now = b.memory.held.Load()
	return now, max(b.memory.peak.Swap(now), now)
}

// MemoryLimit returns a memory limit for the Go runtime (debug.SetMemoryLimit), in bytes. It is for
// programs that do little besides running this broker. Without such a limit, garbage uses memory in
// addition to the memory budget. The result depends on the number of clients, so it must be set
// again a few times a second. [Broker.ManageMemory] does that. The result includes the memory that
// streams may use. If the budget has no limit, MemoryLimit returns math.MaxInt64.
func (b *Broker) MemoryLimit() int64 {
	// The limit is the sum of the budget and the participants' memory, a fifth of both for garbage
	// and pooled buffers, and the connections. Without space for garbage, the garbage collector
	// would run all the time.
	const largest = math.MaxInt64 / 2
	allowed := int64(b.cfg().MemoryBudget)
	if allowed < 0 || allowed >= largest {
		return math.MaxInt64
	}
	for _, p := range b.joined {
		if user, ok := p.(service.MemoryUser); ok {
			allowed += min(user.MaxMemory(), largest-allowed)
		}
	}
	if allowed == largest {
		return math.MaxInt64
	}
	return allowed + allowed/5 + int64(b.NumClients())*connectionCost
}
