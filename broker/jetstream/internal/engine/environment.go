package engine

import (
	"crypto/rand"
	"fmt"
	"time"

	"vigil/broker/internal/service"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/output"
	"vigil/broker/jetstream/internal/tasks"
)

// environment has what all parts of one engine use: the time, the meter, the scheduler, the output and the log. It has
// no stream, so a part that has only the environment cannot change the state of other parts.
type environment struct {
	// Fixed after construction.
	accountName, domain string
	quotedDomain        string // as a JSON string
	meter               *store.Meter
	scheduler           *tasks.Scheduler
	// warn logs a warning.
	warn func(text string, args ...any)
	// randomName returns a token for a subject or a name.
	randomName func() string
	// findSubscriber returns the ID of the client that subscribes to a subject, or 0. Set needsAck if that client will
	// get a message that it must ack: the broker then checks its connection more often.
	findSubscriber func(subject []byte, needsAck bool) uint64
	// findListener is like findSubscriber. It counts only subscriptions without wildcards, and only those in the given
	// queue group. Push consumers use it for their deliver subject.
	findListener func(subject []byte, queue string, needsAck bool) uint64
	// appendOwners is service.OwnerFinder.AppendOwners.
	appendOwners func(clients []uint64, inbox []byte) []uint64
	// findLink returns the leaf connections that carry a message to a subject, or nil.
	findLink func(subject []byte) service.Link
	// sendError is service.ErrorSender.SendError. It does not wait for a commit.
	sendError func(inbox []byte, text string)
	// dismiss is service.Dismisser.Dismiss.
	dismiss func(client uint64)

	// limits are Config.Limits, with the account's MaxAckPending if that is lower.
	limits api.Limits
	clock  clock.Clock
	// out.Data may only be sent after the changes in the stores are committed.
	out     output.Buffer
	scratch []byte // buffer for the ack of a publisher, for reuse
}

// newEnvironment returns an environment that logs nothing. The caller must set its scheduler.
func newEnvironment(account, domain string, meter *store.Meter, subscriber func([]byte, bool) uint64, now int64) *environment {
	e := &environment{accountName: account, domain: domain, quotedDomain: api.Quote(domain), meter: meter, clock: clock.Clock{Now: now},
		warn:           func(string, ...any) {},
		randomName:     func() string { return rand.Text()[:12] },
		findSubscriber: subscriber,
		findLink:       func([]byte) service.Link { return nil },
		appendOwners:   func(clients []uint64, _ []byte) []uint64 { return clients },
		dismiss:        func(uint64) {},
		sendError:      func([]byte, string) {},
		findListener:   func(subject []byte, _ string, needsAck bool) uint64 { return subscriber(subject, needsAck) },
	}
	e.out.Dropped = e.dropWarner()
	return e
}

// domainPrefix returns the prefix that replaces api.Prefix if a client names the domain, such as "$JS.hub.API.".
func (e *environment) domainPrefix() string { return "$JS." + e.domain + ".API." }

// noResponders sends the status 503, which the broker sends for a subject without subscriptions. Clients expect it when a
// consumer does not exist.
func (e *environment) noResponders(reply []byte) { e.out.Status(reply, "503", "") }

// dropWarner returns a function for out.Dropped. It logs at most one warning in 10 s.
func (e *environment) dropWarner() func(target []byte, cause string) {
	var count int
	next := e.clock.Now
	return func(target []byte, cause string) {
		count++
		if e.clock.Now >= next {
			next = e.clock.In(10 * time.Second)
			e.warn("a message of the streams is not sent", "cause", cause, "to", fmt.Sprintf("%.200s", target), "dropped", count, "account", e.accountName)
		}
	}
}

// publishError sends the error for a message that was not stored.
func (e *environment) publishError(reply []byte, stream string, err *api.Error) {
	e.out.JSON(reply, struct {
		Error  *api.Error `json:"error"`
		Stream string     `json:"stream"`
		Seq    uint64     `json:"seq"`
	}{err, stream, 0})
}
