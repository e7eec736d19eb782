package subscriber_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/base/moment"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

var busySeeds = flag.Int("busy.seeds", 0, "the number of seeds for TestBusyProgram")

// A gateway subscribes, unsubscribes and publishes at random, through short and long faults. Each message that it misses
// must lie in a deaf window, and each of its own that is lost must be counted.
func TestBusyProgram(t *testing.T) {
	seeds := max(*busySeeds, testenv.Pick(4, 40, 1000))
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := startGateway(t, seed)
				for range 4 {
					g.work(g.between(busyStep, 3*time.Second))
					g.workInFault()
				}
				g.finish()
				g.checkSubscriptions()
				g.checkOwnMessages()
			})
		})
	}
}

// busyStep is the time between two calls of the gateway, and between two messages for each of its subscriptions.
const busyStep = 200 * time.Millisecond

// gateway is the program of TestBusyProgram. Only its own connections have faults.
type gateway struct {
	t      *testing.T
	rng    *rand.Rand
	broker *brokertest.Broker
	sub    *subscriber.Subscriber
	pub    *publisher.Publisher
	events eventlog.Log

	all, active []*userFeed
	isInFault   bool
	settledAt   time.Time // the last time at which no message could be on its way

	published int64
	arrived   atomic.Int64 // of those, at another subscriber
}

// userFeed is one subscription, with a subject of its own.
type userFeed struct {
	subject  string
	sub      *subscriber.Subscription
	madeAt   time.Time
	dueFrom  time.Time // earlier messages may be missed without a window
	dueUntil time.Time // later ones may have been on their way at Unsubscribe
	sent     []time.Time

	mu  sync.Mutex
	got []int // indexes of sent; guarded by mu
}

func startGateway(t *testing.T, seed uint64) *gateway {
	g := &gateway{t: t, rng: rand.New(rand.NewPCG(seed, 0)), broker: brokertest.Start(t)}
	withoutFaults := func(context.Context, string, string) (net.Conn, error) { return g.broker.Backend().InProcessConn() }
	audit := connect(t, g.broker.URL(), subscriber.Config{Dial: withoutFaults})
	testenv.MustGet[*subscriber.Subscription](t)(audit.SubscribeFunc("out", func(*subscriber.Msg) { g.arrived.Add(1) }))
	testenv.Must(t, audit.Flush(t.Context()))

	config := subscriber.Config{Name: "gateway", Dial: g.broker.Dial, OnEvent: g.events.Add}
	g.sub = testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), g.broker.URL(), config))
	g.pub = testenv.MustGet[*publisher.Publisher](t)(publisher.From(g.sub))
	t.Cleanup(func() {
		g.sub.Close()
		if t.Failed() {
			t.Logf("events:\n%v", &g.events)
		}
	})
	return g
}

func (g *gateway) between(from, to time.Duration) time.Duration {
	return from + time.Duration(g.rng.Int64N(int64(to-from)))
}

// workInFault works through one random fault, and until the gateway has resumed.
func (g *gateway) workInFault() {
	t, link := g.t, g.broker.Client("gateway")
	length := []time.Duration{time.Second, 3 * time.Second, 7 * time.Second, 14 * time.Second, 40 * time.Second}[g.rng.IntN(5)]
	began, end := time.Now(), link.Heal
	g.isInFault = true
	switch g.rng.IntN(4) {
	case 0:
		link.BlackHole(t, brokertest.Both)
	case 1: // TCP repeats each direction on its own timer
		link.BlackHole(t, brokertest.ToBroker)
		g.broker.BlackHole(t, brokertest.FromBroker)
		g.work(length)
		g.broker.Heal(t)
		length = g.between(busyStep, time.Second)
	case 2:
		link.Freeze(t)
		end = link.Thaw
	case 3:
		link.Crash(t)
	}
	g.work(length)
	g.excuseSlowSubs(began)
	end(t)
	endedAt := time.Now()
	g.work(busyStep)
	for g.isLost() {
		if time.Since(endedAt) > time.Minute {
			t.Fatal("the gateway does not resume")
		}
		g.work(busyStep)
	}
	g.isInFault = false
}

func (g *gateway) isLost() bool {
	synctest.Wait()
	return len(g.events.All(subscriber.EventLost)) > len(g.events.All(subscriber.EventResumed))
}

// excuseSlowSubs is called at the end of a fault. If no loss is open, the SUBs since its start or since its EventResumed
// were only slow. As with any client, a program must call Flush to know that they are in effect.
func (g *gateway) excuseSlowSubs(since time.Time) {
	if g.isLost() {
		return
	}
	for _, e := range g.events.All(subscriber.EventResumed) {
		since = moment.Max(since, e.At)
	}
	for _, f := range g.all {
		if !f.madeAt.Before(since) {
			f.dueFrom = time.Now()
		}
	}
}

// work makes random calls for the time d.
func (g *gateway) work(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		switch n := g.rng.IntN(10); {
		case n < 2 && len(g.active) < 4:
			g.subscribe()
		case n == 2 && len(g.active) > 0:
			g.unsubscribe(g.rng.IntN(len(g.active)))
		case n < 6:
			testenv.Must(g.t, g.pub.Publish(g.t.Context(), "out", nil))
			g.published++
		}
		time.Sleep(busyStep / 2)
		g.feed()
		time.Sleep(busyStep / 2)
		if !g.isInFault {
			g.settledAt = time.Now()
		}
	}
}

func (g *gateway) subscribe() {
	f := &userFeed{subject: fmt.Sprint("user.", len(g.all)), madeAt: time.Now()}
	f.sub = testenv.MustGet[*subscriber.Subscription](g.t)(g.sub.SubscribeFunc(f.subject, func(m *subscriber.Msg) {
		n, _ := strconv.Atoi(string(m.Data))
		f.mu.Lock()
		defer f.mu.Unlock()
		f.got = append(f.got, n)
	}))
	g.all, g.active = append(g.all, f), append(g.active, f)
}

func (g *gateway) unsubscribe(i int) {
	f := g.active[i]
	f.dueUntil = g.settledAt
	testenv.Must(g.t, f.sub.Unsubscribe())
	g.active = slices.Delete(g.active, i, i+1)
}

// feed publishes a message for each subscription, from another connection.
func (g *gateway) feed() {
	for _, f := range g.active {
		g.broker.Publish(g.t, f.subject, []byte(strconv.Itoa(len(f.sent))))
		f.sent = append(f.sent, time.Now())
	}
}

// finish lets the last messages arrive. Each subscription that is left must work.
func (g *gateway) finish() {
	g.work(5 * time.Second)
	for len(g.active) > 0 {
		g.unsubscribe(0)
	}
	testenv.Must(g.t, g.sub.Flush(g.t.Context()))
	synctest.Wait()
}

func (g *gateway) checkSubscriptions() {
	windows := g.events.All(subscriber.EventResumed)
	for _, f := range g.all {
		f.mu.Lock()
		got := f.got
		f.mu.Unlock()
		if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) < len(got) {
			g.t.Errorf("%s: messages are repeated or out of order: %v", f.subject, got)
		}
		for n, at := range f.sent {
			isDue := at.After(f.dueFrom) && at.Before(f.dueUntil)
			isReported := slices.ContainsFunc(windows, func(e eventlog.Entry) bool { return !at.Before(e.DeafFrom) && !at.After(e.DeafTo) })
			if isDue && !isReported && !slices.Contains(got, n) {
				g.t.Errorf("%s, made at %s: the message of %s is missed outside of all windows", f.subject, f.madeAt.Format("04:05.0"), at.Format("04:05.0"))
				break
			}
		}
	}
}

func (g *gateway) checkOwnMessages() {
	var unconfirmed int64
	for _, e := range g.events.All(subscriber.EventResumed) {
		unconfirmed += e.Unconfirmed.Messages
	}
	if lost := g.published - g.arrived.Load(); lost < 0 || lost > unconfirmed {
		g.t.Errorf("%d of %d own messages are lost, and %d are reported", lost, g.published, unconfirmed)
	}
}
