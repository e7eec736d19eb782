//go:build slow

package silence_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/guard"
)

// These programs end after a cut, while their clients still hold messages because of a balancer. They have no twin: plain
// nats.go would block in Publish.
var (
	// Its orders need longer on the link than the usual limit of Close.
	uploads = &program{name: "uploads", subscribes: func(*cell, []byte, func()) {}, tick: func(c *cell, now moment) {
		c.stage.publish(toProgram+c.id, "", []byte("a price that it does not need"))
		switch {
		case now.isInFirstOutage():
			c.publishOrder(200_000)
		case now.sinceEnd == 8*second:
			c.end()
		}
	}}
	drains = &program{name: "drains", subscribes: func(*cell, []byte, func()) {}, tick: func(c *cell, now moment) {
		c.stage.publish(toProgram+c.id, "", []byte("a price that it does not need"))
		switch {
		case now.isInFirstOutage():
			c.publishOrder(0)
		case now.sinceEnd == drainsAfter:
			c.record(c.session.drain())
		}
	}}
)

const drainsAfter = 3 * second

// checkEndings checks that Close and Drain send all held messages, and do not wait for the server's TCP.
func checkEndings(t *testing.T, n hosts) {
	draining := &cell{program: drains, client: guarded}
	closedAt := make(chan time.Time, 1) // many programs exit then
	closing := &cell{program: uploads, client: &client{"guard", func(t *testing.T, s settings) session {
		onClosed := nats.ClosedHandler(func(*nats.Conn) { closedAt <- time.Now() })
		return connectNATSGo(t, s, onClosed, guard.Option(guard.Config{OnEvent: s.onEvent}))
	}}}
	cells := []*cell{{program: uploads, client: own}, closing, draining}
	st := newStage(t, n.scene, n, cells...)
	st.run(n.fault, cells)
	for _, c := range cells {
		if r := recordOf(c); len(r.orders.lost()) > 0 {
			t.Errorf("%s with %s loses %d of %d orders:\n%s", c.program.name, c.client.name, len(r.orders.lost()), len(r.orders.messages), r.log)
		}
	}
	if late := closing.orders.result().delay(<-closedAt); late > onHosts.slack()/2 {
		t.Errorf("the last order arrives %v after the ClosedHandler", late.Round(time.Second))
	}
	// That TCP tries again 15 s or more after the end.
	if delay := draining.orders.result().delay(st.end); delay > drainsAfter+onHosts.slack() {
		t.Errorf("after Drain, the orders need until %v after the fault", delay.Round(time.Second))
	}
}
