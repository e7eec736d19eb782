//go:build slow

package randomfaults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// client records the messages and events of one subscriber.
type client struct {
	// Fixed after construction.
	library
	run  *run
	kind clientKind
	// prefix begins its subjects. With a common subject, the subscription of one client would open the routes for the others.
	prefix string

	markers sync.Map // its keys are the payloads of the markers that have arrived

	mu   sync.Mutex
	seen observation // guarded by mu
}

// newClient connects to server 0, and makes the lasting subscription.
func newClient(r *run, kind clientKind) *client {
	c := &client{run: r, kind: kind, prefix: "to." + string(kind), seen: observation{kind: kind}}
	c.library = connect(r.t, kind, r.servers[0].URL(), r.tls, c.handleEvent)
	r.t.Cleanup(c.close)
	_, err := c.subscribe(c.subject(), 0, func(data []byte) {
		r.awaitHandlers()
		payload := string(data)
		if strings.HasPrefix(payload, nats.InboxPrefix) {
			c.markers.Store(payload, true)
			return
		}
		c.update(func(o *observation) { o.lasting.payloads = append(o.lasting.payloads, payload) })
	})
	testenv.Must(r.t, err)
	return c
}

func (c *client) subject() string { return c.prefix + ".orders.new" }

func (c *client) update(change func(*observation)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.seen)
}

func (c *client) snapshot() observation {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.seen
	o.short = slices.Clone(o.short) // the other slices only grow
	return o
}

func (c *client) handleEvent(e connection.Event) {
	c.run.logf("%s: %v", c.kind, e)
	c.update(func(o *observation) {
		if e.Deaf() > 0 { // an EventResumed or an EventLinesDiffer
			o.windows = append(o.windows, window{e.DeafFrom.Sub(c.run.start), e.DeafTo.Sub(c.run.start)})
		}
		if e.PublishersAtRisk {
			o.publishersAtRisk = append(o.publishersAtRisk, c.run.now())
		}
	})
}

// makeShortSubs makes one short subscription after the other, until ctx ends.
func (c *client) makeShortSubs(ctx context.Context, random *rand.Rand) {
	for i := 0; ctx.Err() == nil; i++ {
		subject := c.prefix + oneOf(random, ".>", ".*.new", ".orders.new")
		maxMessages := oneOf(random, 0, 1+random.IntN(150))
		if c.kind.usesNATSGo() {
			maxMessages = 0
		}
		c.update(func(o *observation) { o.short = append(o.short, reception{maxMessages: maxMessages}) })
		sub, err := c.subscribe(subject, maxMessages, func(data []byte) {
			c.run.awaitHandlers()
			c.update(func(o *observation) { o.short[i].payloads = append(o.short[i].payloads, string(data)) })
		})
		if err != nil {
			c.run.t.Errorf("%s: subscribe: %v", c.kind, err)
			return
		}
		_ = fault.Wait(ctx, upTo(random, 4*time.Second))
		hasEnded := sub.end(oneOf(random, sub.drain, sub.unsubscribe))
		c.update(func(o *observation) { o.short[i].isStuck = !hasEnded })
	}
}

// end reports whether method has returned, and the subscription has ended.
func (s subscription) end(method func() error) bool {
	returned := make(chan struct{})
	go func() { // if it is stuck, closing the client ends it
		defer close(returned)
		if err := method(); err != nil { // Drain can fail without a connection
			_ = s.unsubscribe()
		}
	}()
	return becomesTrue(isClosed(returned)) && becomesTrue(s.hasEnded)
}

// awaitHealth waits until the client is connected, and protected if it has two lines. It returns the problem, or "".
func (c *client) awaitHealth() string {
	isHealthy := func() bool {
		s := c.status()
		return s.State == connection.StateConnected && (s.Protection == connection.Protected || !c.kind.hasTwoLines())
	}
	if c.kind == plainNATS || becomesTrue(isHealthy) {
		return ""
	}
	s := c.status()
	return fmt.Sprintf("%v, %v: %v", s.State, s.Protection, s.ProtectionErr)
}

// awaitRecovery records the client's state after the faults. Its status alone proves nothing, because it may not have
// detected the last fault yet. So new messages must arrive first, and the servers must have each of its lines.
func (c *client) awaitRecovery() {
	for _, s := range c.run.servers {
		marker := nats.NewInbox()
		hasArrived := becomesTrue(func() bool {
			testenv.Must(c.run.t, s.Local.Publish(c.subject(), []byte(marker)))
			return c.hasMarker(marker)
		})
		if !hasArrived {
			c.update(func(o *observation) { o.problem = "receives nothing from " + s.URL() })
			return
		}
	}
	var problem string
	var connections int
	becomesTrue(func() bool {
		hasEachLine := c.connections() >= c.kind.lines()
		problem = c.awaitHealth()
		connections = c.connections()
		return hasEachLine && connections == c.kind.lines() || c.kind == plainNATS
	})
	c.update(func(o *observation) {
		o.problem = problem
		o.connections = connections
	})
}

// receivesFromAll reports whether a new message of each server arrives. Earlier ones have then arrived, or are lost.
func (c *client) receivesFromAll() bool {
	for _, s := range c.run.servers {
		marker := nats.NewInbox()
		testenv.Must(c.run.t, s.Local.Publish(c.subject(), []byte(marker)))
		if !becomesTrue(func() bool { return c.hasMarker(marker) }) {
			return false
		}
	}
	return true
}

func (c *client) hasMarker(marker string) bool {
	_, ok := c.markers.Load(marker)
	return ok
}

// awaitSubscription waits until each server knows the lasting subscription.
func (c *client) awaitSubscription() {
	for _, s := range c.run.servers {
		var sent []string
		testenv.Eventually(c.run.t, "the subscription at "+s.URL(), func() bool {
			marker := nats.NewInbox()
			sent = append(sent, marker)
			testenv.Must(c.run.t, s.Local.Publish(c.subject(), []byte(marker)))
			return slices.ContainsFunc(sent, c.hasMarker)
		})
		last := sent[len(sent)-1] // it must not reach a short subscription
		testenv.Eventually(c.run.t, "the last marker", func() bool { return c.hasMarker(last) })
	}
}

// connections counts the client's connections at all servers.
func (c *client) connections() (n int) {
	for _, s := range c.run.servers {
		for _, name := range s.State().Clients {
			if strings.HasPrefix(name, string(c.kind)) {
				n++
			}
		}
	}
	return n
}
