package silence_test

import "time"

// program is what a user's code does. Its tick is called at a steady pace from before the fault until after it.
type program struct {
	name       string
	subscribes func(c *cell, data []byte, reply func()) // the handler of its subscription; nil without one
	tick       func(c *cell, now moment)
	isFed      bool // the server sends it messages during the fault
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

func receivePrice(c *cell, data []byte, _ func()) { c.prices.arrive(data) }

var (
	receives = &program{name: "receives", subscribes: receivePrice, isFed: true, tick: func(c *cell, _ moment) {
		c.sendPrice()
	}}
	publishes = &program{name: "publishes", tick: func(c *cell, _ moment) {
		c.publishOrder(0)
	}}
	// Its orders begin when the connection is stale, so Vigil can hold each of them.
	trades = &program{name: "trades", subscribes: receivePrice, isFed: true, tick: func(c *cell, now moment) {
		c.sendPrice()
		if now.sinceStart >= heldFrom && now.sinceStart < heldUntil || now.isLast {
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
	ends = &program{name: "ends", tick: func(c *cell, now moment) {
		switch {
		case now.sinceStart >= second && now.sinceStart < 5*second:
			c.publishOrder(2000)
		case now.sinceStart == 5*second:
			c.end()
		}
	}}
)

const heldFrom, heldUntil = 10 * second, 15 * second

var programs = []*program{receives, publishes, trades, replies, calls, waits, ends}
