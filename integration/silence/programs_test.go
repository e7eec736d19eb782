package silence_test

import "time"

// program is what a user's code does. Its tick is called at a steady pace from before the fault until after it.
type program struct {
	name       string
	subscribes func(c *cell, data []byte, reply func()) // the handler of its subscription; nil without one
	tick       func(c *cell, now moment)
	isFed      bool // the server sends it messages during the fault
	isEnding   bool // it closes its connection
}

// moment is the time of a tick.
type moment struct {
	sinceStart, sinceEnd time.Duration // of the fault
	isLast               bool
}

// isAfterQuiet is true for the three ticks at which a quiet program acts: long before the fault, just after it, and at last.
func (m moment) isAfterQuiet() bool {
	return m.sinceStart == -warmUp || m.sinceEnd == second || m.isLast
}

// At these times, the connection is stale already. So Vigil can hold each order.
const heldFrom, heldUntil = 10 * second, 15 * second

func (m moment) isInFirstOutage() bool { return m.sinceStart >= heldFrom && m.sinceStart < heldUntil }

func (m moment) isInSecondOutage() bool { return m.sinceStart >= 25*second && m.sinceStart < 28*second }

func receivePrice(c *cell, data []byte, _ func()) { c.prices.arrive(data) }

var (
	receives = &program{name: "receives", subscribes: receivePrice, isFed: true, tick: func(c *cell, _ moment) {
		c.sendPrice()
	}}
	publishes = &program{name: "publishes", tick: func(c *cell, _ moment) {
		c.publishOrder(0)
	}}
	trades = &program{name: "trades", subscribes: receivePrice, isFed: true, tick: func(c *cell, now moment) {
		c.sendPrice()
		if now.isInFirstOutage() || now.isInSecondOutage() || now.isLast {
			c.publishOrder(0)
		}
	}}
	replies = &program{name: "replies", subscribes: func(_ *cell, _ []byte, reply func()) { reply() }, isFed: true, tick: func(c *cell, _ moment) {
		c.sendJob()
	}}
	calls = &program{name: "quiet-caller", tick: func(c *cell, now moment) {
		if now.isAfterQuiet() {
			c.call()
		}
	}}
	waits = &program{name: "quiet-subscriber", subscribes: receivePrice, tick: func(c *cell, now moment) {
		if now.isAfterQuiet() {
			c.sendPrice()
		}
	}}
	// Its orders need many packets, so a reset can overtake them.
	ends = &program{name: "ends", isEnding: true, tick: func(c *cell, now moment) {
		switch {
		case now.sinceStart >= second && now.sinceStart < 5*second:
			c.publishOrder(2000)
		case now.sinceStart == 5*second:
			c.end()
		}
	}}
	// It ends while its client still waits for the server's TCP.
	endsLater = &program{name: "ends-later", subscribes: func(*cell, []byte, func()) {}, isEnding: true, tick: func(c *cell, now moment) {
		switch {
		case now.isInFirstOutage():
			c.stage.publish(toProgram+c.id, "", []byte("a price that it does not need"))
			c.publishOrder(0)
		case now.sinceEnd == 8*second:
			c.end()
		}
	}}
)

var programs = []*program{receives, publishes, trades, replies, calls, waits, ends, endsLater}
