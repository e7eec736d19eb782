package silence_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"vigil/internal/testenv/eventlog"
)

// cell is one program with one client, and the record of what became of its messages and calls.
type cell struct {
	// Fixed before the first tick.
	id      string // the last token of its subjects
	program *program
	client  *client
	stage   *stage
	session session

	events         eventlog.Log
	prices, orders flow // to the program, and from it
	calls          flow // a call arrives when it returns its reply
	openCalls      sync.WaitGroup

	mu       sync.Mutex
	failures []error // of calls; guarded by mu
}

const (
	toProgram   = "down."
	fromProgram = "up."
	callSubject = "time"

	callTimeout = 14 * second
)

func (c *cell) sendPrice() { c.stage.publish(toProgram+c.id, "", c.prices.send(0)) }

// sendJob sends a request to the program. Its reply counts as an order.
func (c *cell) sendJob() { c.stage.publish(toProgram+c.id, fromProgram+c.id, c.orders.send(0)) }

func (c *cell) handle(data []byte, reply func() error) {
	c.program.subscribes(c, data, func() { c.record(reply()) })
}

func (c *cell) publishOrder(size int) {
	began := time.Now()
	c.record(c.session.publish(fromProgram+c.id, c.orders.send(size)))
	if took := time.Since(began); took > c.stage.kind.slack() {
		c.record(fmt.Errorf("Publish has blocked for %v", took))
	}
}

func (c *cell) call() {
	data := c.calls.send(0)
	c.openCalls.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		err := c.session.request(ctx, callSubject, data)
		if err == nil {
			c.calls.arrive(data)
		}
		c.record(err)
	})
}

func (c *cell) end() { c.record(c.session.close()) }

func (c *cell) record(err error) {
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.failures = append(c.failures, err)
	}
}

// flow records numbered messages in one direction.
type flow struct {
	mu       sync.Mutex
	messages []message // by number
	arrivals []int     // the numbers, in the order of their arrival
}

type message struct{ sent, arrived time.Time }

func (m message) isLost() bool { return m.arrived.IsZero() }

// send returns the data of the next message, with at least size bytes.
func (f *flow) send(size int) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.messages = append(f.messages, message{sent: time.Now()})
	return fmt.Appendf(nil, "%-*d", size, len(f.messages)-1)
}

func (f *flow) arrive(data []byte) {
	n, err := strconv.Atoi(strings.TrimSpace(string(data)))
	if err != nil {
		panic(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.messages[n].arrived = time.Now()
	f.arrivals = append(f.arrivals, n)
}

// hasLast reports whether the latest message has arrived. The earlier ones then have, or are lost.
func (f *flow) hasLast() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.messages) == 0 || !f.messages[len(f.messages)-1].isLost()
}

// result is the state of a flow at the end of a scene.
type result struct {
	messages []message
	arrivals []int
}

func (f *flow) result() result {
	f.mu.Lock()
	defer f.mu.Unlock()
	return result{slices.Clone(f.messages), slices.Clone(f.arrivals)}
}

func (r result) lost() []message {
	return slices.DeleteFunc(slices.Clone(r.messages), func(m message) bool { return !m.isLost() })
}

// delay returns the longest time that a message has needed after the end of the fault.
func (r result) delay(end time.Time) (longest time.Duration) {
	for _, m := range r.messages {
		if !m.isLost() {
			longest = max(longest, min(m.arrived.Sub(m.sent), m.arrived.Sub(end)))
		}
	}
	return longest
}

func (r result) hasRepeats() bool { return len(r.arrivals) > len(r.messages)-len(r.lost()) }
