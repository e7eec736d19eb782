package api

//vigil:pure

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"vigil/broker/internal/store"
)

// ConsumerConfig is the configuration of a consumer in the API. Durations are in nanoseconds.
type ConsumerConfig struct {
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
	DeliverAll            = "all"
	DeliverLast           = "last"
	DeliverNew            = "new"
	DeliverFromSeq        = "by_start_sequence"
	DeliverFromTime       = "by_start_time"
	DeliverLastPerSubject = "last_per_subject"

	AckNone        = "none"
	AckAll         = "all"
	AckExplicit    = "explicit"
	AckFlowControl = "flow_control"

	ReplayInstant  = "instant"
	ReplayOriginal = "original"
)

// The defaults of consumers.
const (
	defaultAckWait         = 30 * time.Second
	defaultPriorityTimeout = 2 * time.Minute
	defaultMaxWaiting      = 512
	DefaultMaxAckPending   = 1000
	// defaultInactiveThreshold is for consumers without a durable name.
	defaultInactiveThreshold = 5 * time.Second
)

// WithDefaults returns c with defaults for all fields that are not set.
func (c ConsumerConfig) WithDefaults(streamLimits ConsumerLimits, limits *Limits) ConsumerConfig {
	for _, field := range []struct {
		value        *string
		defaultValue string
	}{{&c.DeliverPolicy, DeliverAll}, {&c.AckPolicy, AckNone}, {&c.ReplayPolicy, ReplayInstant}} {
		if *field.value == "" {
			*field.value = field.defaultValue
		}
	}
	if c.DeliverPolicy == "undefined" {
		c.DeliverPolicy = DeliverAll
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
	if c.AckWait == 0 && c.HasAcks() {
		c.AckWait = defaultAckWait
	}
	if len(c.BackOff) > 0 {
		c.AckWait = c.BackOff[0]
	}
	if c.MaxAckPending == 0 {
		c.MaxAckPending = streamLimits.MaxAckPending
	}
	if c.MaxAckPending == 0 && c.AckPolicy != AckNone {
		c.MaxAckPending = LowestLimit(DefaultMaxAckPending, limits.MaxAckPending)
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
	if c.PriorityPolicy == PriorityPinned && c.PriorityTimeout == 0 {
		c.PriorityTimeout = defaultPriorityTimeout
	}
	if c.AckPolicy == AckFlowControl {
		c.FlowControl, c.Heartbeat = true, sourcingHeartbeat
	}
	if c.Name == "" {
		c.Name = c.Durable
	}
	return c
}

// HasAcks reports whether clients send acks to the reply subjects of the messages.
func (c *ConsumerConfig) HasAcks() bool { return c.AckPolicy == AckExplicit || c.AckPolicy == AckAll }

// Filter returns the subjects that the consumer selects. An empty filter selects all.
func (c *ConsumerConfig) Filter() store.Filter {
	if c.FilterSubject != "" {
		return store.Filter{c.FilterSubject}
	}
	return c.FilterSubjects
}

// SampledPercent returns the percentage of acks for which the consumer publishes a metric.
func (c *ConsumerConfig) SampledPercent() int {
	n, _ := strconv.Atoi(strings.TrimSuffix(c.SampleFrequency, "%")) // 0 for ""
	return n
}

// WithLevels is like StreamConfig.WithLevels.
func (c ConsumerConfig) WithLevels() ConsumerConfig {
	required := 0
	switch {
	case c.AckPolicy == AckFlowControl:
		required = 4
	case !c.PauseUntil.IsZero(), c.PriorityPolicy != "", len(c.PriorityGroups) > 0, c.PriorityTimeout != 0:
		required = 1
	}
	c.Metadata = addLevels(c.Metadata, required)
	return c
}

// Equal reports whether two configurations are equal. It ignores metadata that servers add.
func (c *ConsumerConfig) Equal(other *ConsumerConfig) bool {
	a, b := *c, *other
	a.Metadata, b.Metadata = userMetadata(a.Metadata), userMetadata(b.Metadata)
	textA, errA := json.Marshal(a)
	textB, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(textA) == string(textB)
}

// A priority policy decides which pull request gets a message. Without one, the requests take turns.
const (
	// PriorityOverflow lets a request wait until the consumer has a backlog.
	PriorityOverflow = "overflow"
	// PriorityPinned sends all messages to one client. The others stand by.
	PriorityPinned = "pinned_client"
	// PriorityRanked sends each message to a request with the lowest priority number.
	PriorityRanked = "prioritized"
)

// AckWaitAfter returns how long the consumer waits for an ack. deliveries is the number of deliveries of the message so far:
// with backoff, the wait depends on it.
func (c *ConsumerConfig) AckWaitAfter(deliveries int) time.Duration {
	if n := len(c.BackOff); n > 0 {
		return c.BackOff[min(max(deliveries, 1), n)-1] // deliveries is 0 after undelivered
	}
	return c.AckWait
}

// PauseRemaining returns how long the consumer is still paused, or 0. wallNow is in nanoseconds
// since 1970.
func (c *ConsumerConfig) PauseRemaining(wallNow int64) time.Duration {
	if c.PauseUntil.IsZero() {
		return 0
	}
	return max(c.PauseUntil.Sub(time.Unix(0, wallNow)), 0)
}

// IsForSourcing reports whether the consumer serves a mirror or a source.
func (c *ConsumerConfig) IsForSourcing() bool { return c.Direct || c.Sourcing }

// ApplyLimits applies the server's limits to the configuration of a stored consumer. The limits may
// have been lowered since the consumer was created.
func (c *ConsumerConfig) ApplyLimits(limits *Limits) {
	if c.DeliverSubject == "" { // only pull consumers have requests
		c.MaxRequestBatch = LowestLimit(c.MaxRequestBatch, limits.MaxRequestBatch)
	}
	if c.MaxAckPending > 0 { // 0 and -1 mean no limit, and stay
		c.MaxAckPending = LowestLimit(c.MaxAckPending, limits.MaxAckPending)
	}
}

// sourcingHeartbeat is the only idle_heartbeat that the ack policy flow_control allows.
const sourcingHeartbeat = time.Second
