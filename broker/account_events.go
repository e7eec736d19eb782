package broker

import (
	"fmt"
	"strings"
	"sync"

	"vigil/broker/internal/service"
)

// accountEvents is a queue of events that the broker publishes in one account, like nats-server: for example when a client
// connects, disconnects or fails to log in. If the event has no subscribers, it is not even created.
// The events go through an in-process connection, like the messages of a Participant.
// This connection is open only while there are events to send.
type accountEvents struct {
	mu    sync.Mutex
	queue []string // MSG lines with their payloads
	// running is closed when the goroutine of the method run has sent all events. It is nil while
	// no such goroutine runs.
	running chan struct{}
}

// maxQueuedEvents limits the queue. More events are dropped.
const maxQueuedEvents = 1 << 12

// publish queues an event in e, for the subscribers in an account. All calls for e should name the same account. It calls
// create only if the event has subscribers. If create returns nil, there is no event.
func (a *accounts) publish(e *accountEvents, account *accountState, subject string, create func() []byte) {
	if !account.HasSubscribers(subject) && len(a.linksOf(account, []byte(subject), nil)) == 0 {
		return // the subject has no subscriber in the account, and no other account imports it
	}
	text := create()
	e.mu.Lock()
	defer e.mu.Unlock()
	if text == nil || len(e.queue) >= maxQueuedEvents {
		return
	}
	// A participant's MSG has a second subject in place of the sid. That subject selects
	// the subscribers.
	e.queue = append(e.queue, fmt.Sprintf("MSG %s %s %d\r\n%s\r\n", subject, subject, len(text), text))
	if e.running == nil {
		e.running = make(chan struct{})
		// The broker owns this goroutine. It ends when the queue is empty, and Shutdown
		// waits for it.
		a.spawn(func() { e.run(a.connect(account.name, func() {})) })
	}
}

// run publishes the queued events in order. It closes conn and returns when the queue is empty.
func (e *accountEvents) run(conn service.Account) {
	defer conn.Close()
	for {
		e.mu.Lock()
		next := e.queue
		e.queue = nil
		if len(next) == 0 {
			close(e.running)
			e.running = nil
		}
		e.mu.Unlock()
		if len(next) == 0 {
			return
		}
		_ = conn.Send([]byte(strings.Join(next, ""))) // fails only for an invalid MSG
	}
}

// sent returns a channel that is closed when all queued events are sent, or nil if none are queued.
func (e *accountEvents) sent() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.running
}
