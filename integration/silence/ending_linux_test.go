//go:build slow

package silence_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
)

// ending is a program that ends after a cut, while its client still holds messages because of a balancer. It has no twin:
// plain nats.go would block in Publish.
type ending struct {
	name      string
	isGuarded bool
	orderSize int
	drains    bool // instead of Close
	isDue     func(*cell, moment) bool
}

// largeOrder makes the orders need longer on the link than the limits of Close and of nats.go's Flush. They still fit into
// its reconnect buffer.
const largeOrder = 400_000

const drainsAfter = 3 * second

var endings = []ending{
	{"close/vigil", false, largeOrder, false, afterTheCut(8 * second)},
	{"close/guard", true, largeOrder, false, afterTheCut(8 * second)},
	{"close-after-the-recovery/guard", true, largeOrder, false, hasResumed},
	{"drain/guard", true, 0, true, afterTheCut(drainsAfter)},
	{"slow-drain/guard", true, largeOrder, true, afterTheCut(drainsAfter)},
}

func afterTheCut(d time.Duration) func(*cell, moment) bool {
	return func(_ *cell, now moment) bool { return now.sinceEnd == d }
}

func hasResumed(c *cell, now moment) bool {
	return now.sinceEnd > 0 && len(c.events.All(connection.EventResumed)) > 0 || now.isLast
}

func (e ending) tick(c *cell, now moment) {
	c.stage.publish(toProgram+c.id, "", []byte("a price that it does not need"))
	switch {
	case now.isInFirstOutage():
		c.publishOrder(e.orderSize)
	case !e.isDue(c, now):
	case e.drains:
		c.record(c.session.drain())
	default:
		c.end()
	}
}

// check checks that the program sends all held messages before it ends, and that Drain does not wait for the server's TCP.
func (e ending) check(t *testing.T, n hosts) {
	c := &cell{program: &program{name: e.name, subscribes: func(*cell, []byte, func()) {}, tick: e.tick}, client: own}
	closedAt := make(chan time.Time, 1) // many programs exit then
	if e.isGuarded {
		c.client = &client{"guard", func(t *testing.T, s settings) session {
			onClosed := nats.ClosedHandler(func(*nats.Conn) { closedAt <- time.Now() })
			return connectNATSGo(t, s, onClosed, guard.Option(guard.Config{OnEvent: s.onEvent}))
		}}
	}
	st := newStage(t, n.scene, n, c)
	st.run(n.fault, []*cell{c})
	r := recordOf(c)
	if lost := len(r.orders.lost()); lost > 0 {
		t.Fatalf("%d of %d orders are lost:\n%s", lost, len(r.orders.messages), r.log)
	}
	if e.isGuarded {
		if late := r.orders.delay(<-closedAt); late > onHosts.slack()/2 {
			t.Errorf("the last order arrives %v after the ClosedHandler", late.Round(time.Second))
		}
	}
	// That TCP tries again 15 s or more after the end.
	if delay := r.orders.delay(st.end); e.orderSize == 0 && delay > drainsAfter+onHosts.slack() {
		t.Errorf("after Drain, the orders need until %v after the fault", delay.Round(time.Second))
	}
}

// checkCloseInCut closes a guarded subscriber whose server also has data to repeat. The orders must arrive first, because
// that data ends the socket. Plain nats.go usually loses this race.
func checkCloseInCut(t *testing.T, n hosts) {
	c := &cell{client: guarded, program: &program{name: "ends-in-the-cut", subscribes: func(*cell, []byte, func()) {}}}
	c.program.tick = func(c *cell, now moment) {
		c.stage.publish(toProgram+c.id, "", []byte("a price that it does not need"))
		ends.tick(c, now)
	}
	newStage(t, n.scene, n, c).run(n.fault, []*cell{c})
	if r := recordOf(c); len(r.orders.lost()) > 0 {
		t.Errorf("%d of %d orders are lost:\n%s", len(r.orders.lost()), len(r.orders.messages), r.log)
	}
}
