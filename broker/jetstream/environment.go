package jetstream

//vigil:pure

import (
	"fmt"
	"strings"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/output"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/wire"
)

// environment has what all parts of one engine use: the time, the meter, the scheduler, the output and the log. It knows
// no stream. So a part that has only the environment cannot change the state of other parts.
type environment struct {
	// Fixed after construction.
	accountName, domain string
	meter               *store.Meter
	scheduler           *tasks.Scheduler
	// warn logs a warning.
	warn func(text string, args ...any)
	// randomName returns a token for a subject or a name.
	randomName func() string

	clock clock.Clock
	// out may only be sent after the changes in the stores are committed.
	out output.Buffer
}

// domainPrefix returns the prefix that replaces api.Prefix if a client names the domain, such as "$JS.hub.API.".
func (e *environment) domainPrefix() string { return "$JS." + e.domain + ".API." }

// noResponders sends the status 503, which the broker sends for a subject without subscriptions. Clients expect it when a
// consumer does not exist.
func (e *environment) noResponders(reply []byte) { e.out.Status(reply, "503", "") }

func isNoResponders(op *wire.Op) bool {
	return op.HeaderLen > 0 && strings.HasPrefix(string(op.Header()), "NATS/1.0 503")
}

// dropWarner returns a function for output.dropped. It logs at most one warning in 10 s.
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
