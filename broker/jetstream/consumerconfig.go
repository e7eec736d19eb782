package jetstream

//vigil:pure

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"vigil/broker/internal/store"
)

// consumerConfig is the configuration of a consumer in the API. Durations are in nanoseconds.
type consumerConfig struct {
	Durable            string            `json:"durable_name,omitempty"`
	Name               string            `json:"name,omitempty"`
	Description        string            `json:"description,omitempty"`
	DeliverPolicy      string            `json:"deliver_policy"`
	OptStartSeq        uint64            `json:"opt_start_seq,omitempty"`
	OptStartTime       *time.Time        `json:"opt_start_time,omitempty"`
	AckPolicy          string            `json:"ack_policy"`
	AckWait            time.Duration     `json:"ack_wait,omitempty"`
	MaxDeliver         int               `json:"max_deliver,omitempty"`
	BackOff            []time.Duration   `json:"backoff,omitempty"`
	FilterSubject      string            `json:"filter_subject,omitempty"`
	FilterSubjects     []string          `json:"filter_subjects,omitempty"`
	ReplayPolicy       string            `json:"replay_policy"`
	SampleFrequency    string            `json:"sample_freq,omitempty"`
	MaxWaiting         int               `json:"max_waiting,omitempty"`
	MaxAckPending      int               `json:"max_ack_pending,omitempty"`
	FlowControl        bool              `json:"flow_control,omitempty"`
	HeadersOnly        bool              `json:"headers_only,omitempty"`
	MaxRequestBatch    int               `json:"max_batch,omitempty"`
	MaxRequestExpires  time.Duration     `json:"max_expires,omitempty"`
	MaxRequestMaxBytes int               `json:"max_bytes,omitempty"`
	DeliverSubject     string            `json:"deliver_subject,omitempty"`
	DeliverGroup       string            `json:"deliver_group,omitempty"`
	Heartbeat          time.Duration     `json:"idle_heartbeat,omitempty"`
	InactiveThreshold  time.Duration     `json:"inactive_threshold,omitempty"`
	Replicas           int               `json:"num_replicas"`
	MemoryStorage      bool              `json:"mem_storage,omitempty"`
	Metadata           map[string]string `json:"metadata,omitempty"`
	RateLimit          uint64            `json:"rate_limit_bps,omitempty"`
	PauseUntil         time.Time         `json:"pause_until,omitzero"`
	PriorityGroups     []string          `json:"priority_groups,omitempty"`
	PriorityPolicy     string            `json:"priority_policy,omitempty"` // empty if there is no policy
	PriorityTimeout    time.Duration     `json:"priority_timeout,omitempty"`
	Direct             bool              `json:"direct,omitempty"`
	Sourcing           bool              `json:"sourcing,omitempty"`
}

const (
	deliverAll            = "all"
	deliverLast           = "last"
	deliverNew            = "new"
	deliverFromSeq        = "by_start_sequence"
	deliverFromTime       = "by_start_time"
	deliverLastPerSubject = "last_per_subject"

	ackNone        = "none"
	ackAll         = "all"
	ackExplicit    = "explicit"
	ackFlowControl = "flow_control"

	replayInstant  = "instant"
	replayOriginal = "original"
)

// The defaults of consumers.
const (
	defaultAckWait         = 30 * time.Second
	defaultPriorityTimeout = 2 * time.Minute
	defaultMaxWaiting      = 512
	defaultMaxAckPending   = 1000
	// defaultInactiveThreshold is for consumers without a durable name.
	defaultInactiveThreshold = 5 * time.Second
)

// withDefaults returns c with defaults for all fields that are not set.
func (c consumerConfig) withDefaults(streamLimits consumerLimits, limits *apiLimits) consumerConfig {
	for _, field := range []struct {
		value        *string
		defaultValue string
	}{{&c.DeliverPolicy, deliverAll}, {&c.AckPolicy, ackNone}, {&c.ReplayPolicy, replayInstant}} {
		if *field.value == "" {
			*field.value = field.defaultValue
		}
	}
	if c.DeliverPolicy == "undefined" {
		c.DeliverPolicy = deliverAll
	}
	if c.PriorityPolicy == "none" {
		c.PriorityPolicy = ""
	}
	for _, n := range []*int{&c.MaxWaiting, &c.MaxRequestBatch, &c.MaxRequestMaxBytes} {
		*n = max(*n, 0)
	}
	for _, d := range []*time.Duration{&c.MaxRequestExpires, &c.Heartbeat, &c.InactiveThreshold, &c.PriorityTimeout} {
		*d = max(*d, 0)
	}
	if c.MaxDeliver <= 0 {
		c.MaxDeliver = -1
	}
	if c.DeliverSubject == "" && c.MaxWaiting == 0 {
		c.MaxWaiting = defaultMaxWaiting
	}
	if c.AckWait == 0 && c.hasAcks() {
		c.AckWait = defaultAckWait
	}
	if len(c.BackOff) > 0 {
		c.AckWait = c.BackOff[0]
	}
	if c.MaxAckPending == 0 {
		c.MaxAckPending = streamLimits.MaxAckPending
	}
	if c.MaxAckPending == 0 && c.AckPolicy != ackNone {
		c.MaxAckPending = lowestLimit(defaultMaxAckPending, limits.MaxAckPending)
	}
	c.MaxAckPending = max(c.MaxAckPending, -1)
	if c.DeliverSubject == "" && c.MaxRequestBatch == 0 {
		c.MaxRequestBatch = max(limits.MaxRequestBatch, 0)
	}
	if c.InactiveThreshold == 0 {
		c.InactiveThreshold = streamLimits.InactiveThreshold
	}
	if c.InactiveThreshold == 0 && c.Durable == "" {
		c.InactiveThreshold = defaultInactiveThreshold
	}
	if c.PriorityPolicy == priorityPinned && c.PriorityTimeout == 0 {
		c.PriorityTimeout = defaultPriorityTimeout
	}
	if c.AckPolicy == ackFlowControl {
		c.FlowControl, c.Heartbeat = true, sourcingHeartbeat
	}
	if c.Name == "" {
		c.Name = c.Durable
	}
	return c
}

// hasAcks reports whether clients send acks to the reply subjects of the messages.
func (c *consumerConfig) hasAcks() bool { return c.AckPolicy == ackExplicit || c.AckPolicy == ackAll }

// filter returns the subjects that the consumer selects. An empty filter selects all.
func (c *consumerConfig) filter() store.Filter {
	if c.FilterSubject != "" {
		return store.Filter{c.FilterSubject}
	}
	return c.FilterSubjects
}

// sampledPercent returns the percentage of acks for which the consumer publishes a metric.
func (c *consumerConfig) sampledPercent() int {
	n, _ := strconv.Atoi(strings.TrimSuffix(c.SampleFrequency, "%")) // 0 for ""
	return n
}

// withLevels is like streamConfig.withLevels.
func (c consumerConfig) withLevels() consumerConfig {
	required := 0
	switch {
	case c.AckPolicy == ackFlowControl:
		required = 4
	case !c.PauseUntil.IsZero(), c.PriorityPolicy != "", len(c.PriorityGroups) > 0, c.PriorityTimeout != 0:
		required = 1
	}
	c.Metadata = addLevels(c.Metadata, required)
	return c
}

// equal reports whether two configurations are equal. It ignores metadata that servers add.
func (c *consumerConfig) equal(other *consumerConfig) bool {
	a, b := *c, *other
	a.Metadata, b.Metadata = userMetadata(a.Metadata), userMetadata(b.Metadata)
	textA, errA := json.Marshal(a)
	textB, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(textA) == string(textB)
}

// A priority policy decides which pull request gets a message. Without one, the requests take turns.
const (
	// priorityOverflow lets a request wait until the consumer has a backlog.
	priorityOverflow = "overflow"
	// priorityPinned sends all messages to one client. The others stand by.
	priorityPinned = "pinned_client"
	// priorityRanked sends each message to a request with the lowest priority number.
	priorityRanked = "prioritized"
)

// ackWait returns how long the consumer waits for an ack. deliveries is the number of deliveries of the message so far:
// with backoff, the wait depends on it.
func (c *consumerConfig) ackWait(deliveries int) time.Duration {
	if n := len(c.BackOff); n > 0 {
		return c.BackOff[min(max(deliveries, 1), n)-1] // deliveries is 0 after undelivered
	}
	return c.AckWait
}

// pauseRemaining returns how long the consumer is still paused, or 0. wallNow is in nanoseconds
// since 1970.
func (c *consumerConfig) pauseRemaining(wallNow int64) time.Duration {
	if c.PauseUntil.IsZero() {
		return 0
	}
	return max(c.PauseUntil.Sub(time.Unix(0, wallNow)), 0)
}

// isForSourcing reports whether the consumer serves a mirror or a source.
func (c *consumerConfig) isForSourcing() bool { return c.Direct || c.Sourcing }

// applyLimits applies the server's limits to the configuration of a stored consumer. The limits may
// have been lowered since the consumer was created.
func (c *consumerConfig) applyLimits(limits *apiLimits) {
	if c.DeliverSubject == "" { // only pull consumers have requests
		c.MaxRequestBatch = lowestLimit(c.MaxRequestBatch, limits.MaxRequestBatch)
	}
	if c.MaxAckPending > 0 { // 0 and -1 mean no limit, and stay
		c.MaxAckPending = lowestLimit(c.MaxAckPending, limits.MaxAckPending)
	}
}

// sourcingHeartbeat is the only idle_heartbeat that the ack policy flow_control allows.
const sourcingHeartbeat = time.Second
