package consumer

//vigil:pure

import (
	"fmt"
	"math"
	"slices"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/output"
)

const maxPriority = 9

// priorityOptions has the fields of a pull request for priority groups.
type priorityOptions struct {
	Group string `json:"group"`
	// With the policy overflow, the request gets messages only while the consumer has reached one
	// of these numbers.
	MinPending    int64 `json:"min_pending"`
	MinAckPending int64 `json:"min_ack_pending"`
	// PinID is the ID that the client has received when it was pinned.
	PinID    string `json:"id"`
	Priority int    `json:"priority"`
}

// checkPriorityOptions returns the status for a pull request that does not fit the priority policy,
// or "". As in nats-server, a request that is only a number needs no group.
func (c *State) checkPriorityOptions(r *pullOptions) (status string) {
	switch policy := c.Config.PriorityPolicy; {
	case (r.MinPending != 0 || r.MinAckPending != 0) && policy != api.PriorityOverflow:
		return "400 Bad Request - Not a Overflow Priority consumer"
	case r.PinID != "" && policy != api.PriorityPinned:
		return "400 Bad Request - Not a Pinned Client Priority consumer"
	case r.Priority < 0 || r.Priority > maxPriority:
		return "400 Bad Request - Priority must be between 0 and 9"
	case policy == "" || !r.isJSON:
		return ""
	case r.Group == "":
		return "400 Bad Request - Priority Group missing"
	case !slices.Contains(c.Config.PriorityGroups, r.Group):
		return "400 Bad Request - Invalid Priority Group"
	case r.PinID != "" && c.pull.pin.id != "" && r.PinID != c.pull.pin.id:
		return "423 Nats-Pin-Id mismatch"
	}
	return ""
}

// setPriority sets the fields of a new request that the policy needs.
func (r *pullRequest) setPriority(policy string, options priorityOptions) {
	if policy != "" && options.Group != "" {
		r.priority = new(options)
	}
	switch {
	case policy != api.PriorityRanked:
	case r.priority == nil:
		r.rank = maxPriority + 1
	default:
		r.rank = options.Priority
	}
}

func (r *pullRequest) pinID() string {
	if r.priority == nil {
		return ""
	}
	return r.priority.PinID
}

// mustStandBy reports whether the priority policy keeps the next message from a request. pending is
// the number of messages to deliver, including this one.
func (c *State) mustStandBy(r *pullRequest, pending uint64) bool {
	if c.Config.PriorityPolicy == api.PriorityPinned {
		return c.pull.pin.id != "" && r.pinID() == ""
	}
	o := r.priority
	if o == nil || o.MinPending <= 0 && o.MinAckPending <= 0 {
		return false
	}
	manyPending := o.MinPending > 0 && pending >= uint64(o.MinPending)
	manyUnacked := o.MinAckPending > 0 && int64(c.unacked.len()) >= o.MinAckPending
	return !manyPending && !manyUnacked
}

// changePriorityPolicy must be called after an update has changed the policy. The waiting requests
// stay, but lose their conditions.
func (p *pullQueue) changePriorityPolicy() {
	p.pin = pin{}
	for _, r := range p.requests {
		r.rank = 0
		if r.priority != nil {
			r.priority = &priorityOptions{Group: r.priority.Group}
		}
	}
}

// pin names the client that gets all messages with the policy pinned_client. The zero value means
// that no client is pinned. A pin is not stored: after a restart, the consumer selects a client again.
type pin struct {
	id, group string
	client    uint64 // its ID
	// since is the time at which the client was pinned. The pin ends at expires, unless the client
	// sends another request before.
	since, expires int64
}

// The reasons in the advisory about the end of a pin.
const (
	unpinAdmin   = "admin"
	unpinTimeout = "timeout"
)

// deadline returns the time at which expirePin must be called.
func (p *pin) deadline() int64 {
	if p.id == "" {
		return math.MaxInt64
	}
	return p.expires
}

// addTo returns the header block of a message for the pinned client.
func (p *pin) addTo(header []byte) []byte {
	if p.id == "" {
		return header
	}
	b := append(output.OpenHeader(header), "Nats-Pin-Id: "...)
	return append(append(b, p.id...), "\r\n\r\n"...)
}

// pinIfFree pins the client of a request, unless a client is pinned or the request has no group. It
// reports whether it has done so.
func (c *State) pinIfFree(r *pullRequest) bool {
	if c.pull.pin.id != "" || r.priority == nil {
		return false
	}
	// The ID is no secret, it only has to be new. Each pin begins with another delivery.
	r.priority.PinID = fmt.Sprintf("%016X%06X", c.env.Clock.Wall(), c.delivered.consumer)
	c.pull.pin = pin{id: r.priority.PinID, group: r.priority.Group, client: r.client,
		since: c.env.Clock.Now, expires: c.env.Clock.In(c.Config.PriorityTimeout)}
	return true
}

// renewPin must be called for each valid pull request. It restarts priority_timeout if the request
// has the ID of the pinned client.
func (c *State) renewPin(id string, reply []byte) {
	if p := &c.pull.pin; id != "" && id == p.id {
		p.expires = c.env.Clock.In(c.Config.PriorityTimeout)
		if client := c.env.Host.Subscriber(reply, true); client != 0 { // the client may have reconnected
			p.client = client
		}
	}
}

// expirePin ends the pin if its client has sent no request for priority_timeout.
func (c *State) expirePin() {
	if c.env.Clock.Now >= c.pull.pin.deadline() {
		c.endPin(c.pull.pin.group, unpinTimeout)
	}
}

// Unpin ends the pin at the request of a client, so that the next message selects a client again.
func (c *State) Unpin(group string) { c.endPin(group, unpinAdmin) }

func (c *State) endPin(group, reason string) {
	c.pull.pin = pin{}
	c.advise("unpinned", map[string]any{"group": group, "reason": reason})
}
