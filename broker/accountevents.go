package broker

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"vigil/broker/internal/monitor"
)

// accountEvents publishes an event in the system account when a client connects, disconnects or
// fails to log in, like nats-server. If the event has no subscribers, it is not even created.
// The events go through an in-process connection, like the messages of a Participant.
// This connection is open only while there are events to send.
type accountEvents struct {
	mu      sync.Mutex
	queue   []string // MSG lines with their payloads
	running bool     // a goroutine runs the method run
}

// maxQueuedEvents limits the queue. More events are dropped.
const maxQueuedEvents = 1 << 12

// publishClientEvent queues an event about a client. describe returns the description of the
// client. It is called only if the event has subscribers.
func (b *Broker) publishClientEvent(subject string, describe func() *monitor.Conn) {
	routes := b.accounts.find(b.cfg().SystemAccount)
	if routes == nil {
		return
	}
	if !routes.hasSubscribers(subject) && len(b.accounts.linksOf(routes, []byte(subject))) == 0 {
		return // the subject has no subscriber in the system account, and no other account imports it
	}
	text := b.monitor.Event(describe())
	e := &b.events
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.queue) >= maxQueuedEvents {
		return
	}
	// A participant's MSG has a second subject in place of the sid. That subject selects
	// the subscribers, see publishForParticipant.
	e.queue = append(e.queue, fmt.Sprintf("MSG %s %s %d\r\n%s\r\n", subject, subject, len(text), text))
	if !e.running {
		e.running = true
		// The broker owns this goroutine. It ends when the queue is empty, and Shutdown
		// waits for it.
		b.wg.Go(func() { e.run(func() (io.ReadWriteCloser, error) { return b.dialParticipant(routes) }) })
	}
}

// run publishes the queued events in order, over a connection from dial. It returns when
// the queue is empty. It sends all queued events together, and waits for a PONG before it
// sends the next ones.
func (e *accountEvents) run(dial func() (io.ReadWriteCloser, error)) {
	conn, err := dial()
	if err == nil {
		defer conn.Close()
	}
	in := bufio.NewReader(conn)
	for {
		e.mu.Lock()
		next := e.queue
		e.queue = nil
		e.running = len(next) > 0
		e.mu.Unlock()
		if len(next) == 0 {
			return
		}
		// An error means that the broker is stopping. The events are then dropped.
		if err == nil {
			_, err = io.WriteString(conn, strings.Join(next, "")+"PING\r\n")
		}
		for line := ""; err == nil && line != "PONG\r\n"; {
			line, err = in.ReadString('\n')
		}
	}
}

// hasSubscribers reports whether a message to the subject would have a subscriber.
func (t *routingTable) hasSubscribers(subject string) bool {
	var m match
	t.match([]byte(subject), &m)
	return len(m.plain)+len(m.groups) > 0
}

// publishConnected publishes the CONNECT event of a client after its first login.
func (c *client) publishConnected() {
	if c.connectEventSent || c.participant {
		return
	}
	c.connectEventSent = true
	c.broker.publishClientEvent("$SYS.ACCOUNT."+c.publish.routes.account+".CONNECT", func() *monitor.Conn { return c.describe(time.Now()) })
}
