package jetstream

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"vigil/internal/subject"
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

	unsupportedConsumer
}

// unsupportedConsumer has the fields for features that Vigil does not have. If one of them is set,
// the request is refused. Clients may send the fields with empty values, see isEmpty.
type unsupportedConsumer struct {
	RateLimit       json.RawMessage `json:"rate_limit_bps,omitempty"`
	PauseUntil      json.RawMessage `json:"pause_until,omitempty"`
	PriorityGroups  json.RawMessage `json:"priority_groups,omitempty"`
	PriorityPolicy  json.RawMessage `json:"priority_policy,omitempty"`
	PriorityTimeout json.RawMessage `json:"priority_timeout,omitempty"`
	Direct          json.RawMessage `json:"direct,omitempty"`
	Sourcing        json.RawMessage `json:"sourcing,omitempty"`
}

// unsupportedField returns the name of the first field that is set. If no field is set, it returns
// "" and also removes empty values such as [], so that answers do not include them.
func (u *unsupportedConsumer) unsupportedField() string {
	for _, field := range []struct {
		name  string
		value json.RawMessage
	}{
		{"rate_limit_bps", u.RateLimit}, {"pause_until", u.PauseUntil}, {"priority_groups", u.PriorityGroups},
		{"priority_policy", u.PriorityPolicy}, {"priority_timeout", u.PriorityTimeout}, {"direct", u.Direct}, {"sourcing", u.Sourcing},
	} {
		if !isEmpty(field.value) && string(field.value) != `"none"` {
			return field.name
		}
	}
	*u = unsupportedConsumer{}
	return ""
}

const (
	deliverAll            = "all"
	deliverLast           = "last"
	deliverNew            = "new"
	deliverFromSeq        = "by_start_sequence"
	deliverFromTime       = "by_start_time"
	deliverLastPerSubject = "last_per_subject"

	ackNone     = "none"
	ackAll      = "all"
	ackExplicit = "explicit"

	replayInstant  = "instant"
	replayOriginal = "original"
)

// The defaults of consumers.
const (
	defaultAckWait       = 30 * time.Second
	defaultMaxWaiting    = 512
	defaultMaxAckPending = 1000
	// defaultInactiveThreshold is for consumers without a durable name.
	defaultInactiveThreshold = 5 * time.Second
)

// withDefaults returns c with defaults for all fields that are not set.
func (c consumerConfig) withDefaults(streamLimits consumerLimits, limits *Limits) consumerConfig {
	for _, field := range []struct {
		value        *string
		defaultValue string
	}{{&c.DeliverPolicy, deliverAll}, {&c.AckPolicy, ackNone}, {&c.ReplayPolicy, replayInstant}} {
		if *field.value == "" {
			*field.value = field.defaultValue
		}
	}
	if c.MaxDeliver <= 0 {
		c.MaxDeliver = -1
	}
	if c.DeliverSubject == "" && c.MaxWaiting <= 0 {
		c.MaxWaiting = defaultMaxWaiting
	}
	if c.AckWait == 0 && c.AckPolicy != ackNone {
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
	if c.DeliverSubject == "" && c.MaxRequestBatch <= 0 {
		c.MaxRequestBatch = max(limits.MaxRequestBatch, 0)
	}
	if c.InactiveThreshold <= 0 {
		c.InactiveThreshold = streamLimits.InactiveThreshold
	}
	if c.InactiveThreshold == 0 && c.Durable == "" {
		c.InactiveThreshold = defaultInactiveThreshold
	}
	if c.Name == "" {
		c.Name = c.Durable
	}
	return c
}

// filter returns the subjects that the consumer selects. An empty filter selects all.
func (c *consumerConfig) filter() filter {
	if c.FilterSubject != "" {
		return filter{c.FilterSubject}
	}
	return c.FilterSubjects
}

// check returns the first error in c. The order of the checks is that of nats-server. Call
// withDefaults first.
func (c *consumerConfig) check(stream *streamConfig, limits *Limits) *apiError {
	if field := c.unsupportedField(); field != "" {
		return errConsumerCreate("%s is not supported", field)
	}
	if !validName(c.Name) {
		return errStreamConfig("consumer name %q: at most %d bytes, and no spaces, '.', '*', '>', '\\' or '/'", c.Name, maxName)
	}
	for _, check := range []func() *apiError{c.checkDelivery, func() *apiError { return c.checkPull(stream) }, c.checkPush, func() *apiError { return c.checkLimits(stream, limits) },
		c.checkFilters, c.checkStart, c.checkRest} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// rule is a rule for configurations. broken is set if the configuration does not follow it. errCode
// and text are the error for that case.
type rule struct {
	broken  bool
	errCode int
	text    string
}

// firstBroken returns the error of the first broken rule.
func firstBroken(rules ...rule) *apiError {
	for _, r := range rules {
		if r.broken {
			return apiErrorf(400, r.errCode, "%s", r.text)
		}
	}
	return nil
}

func (c *consumerConfig) checkDelivery() *apiError {
	return firstBroken(
		rule{c.Replicas < 0, 10133, "replicas count cannot be negative"},
		rule{!slices.Contains([]string{ackNone, ackAll, ackExplicit}, c.AckPolicy), 10181, "consumer ack policy invalid"},
		rule{c.ReplayPolicy != replayInstant && c.ReplayPolicy != replayOriginal, 10182, "consumer replay policy invalid"},
		rule{slices.ContainsFunc(c.BackOff, func(d time.Duration) bool { return d < 0 }), 10184, "consumer backoff needs to be positive"},
		rule{c.AckWait < 0, 10183, "consumer ack wait needs to be positive"},
		rule{c.MaxDeliver > 0 && len(c.BackOff) > c.MaxDeliver, 10116, "max deliver is required to be > length of backoff values"},
		rule{len(c.Description) > maxDescription, 10107, "consumer description is too long, maximum allowed is 4096"},
	)
}

func (c *consumerConfig) checkLimits(stream *streamConfig, limits *Limits) *apiError {
	return firstBroken(
		rule{c.DeliverSubject == "" && exceeds(c.MaxRequestBatch, limits.MaxRequestBatch), 10125,
			fmt.Sprintf("consumer max request batch exceeds server limit of %d", limits.MaxRequestBatch)},
		rule{exceeds(c.MaxAckPending, limits.MaxAckPending), 10121,
			fmt.Sprintf("consumer max ack pending exceeds system limit of %d", limits.MaxAckPending)},
		rule{exceeds(c.MaxAckPending, stream.ConsumerLimits.MaxAckPending), 10121, "consumer max ack pending exceeds the stream's limit"},
		rule{exceeds(c.InactiveThreshold, stream.ConsumerLimits.InactiveThreshold), 10153, "consumer inactive threshold exceeds the stream's limit"},
		rule{c.FilterSubject != "" && len(c.FilterSubjects) > 0, 10136, "consumer cannot have both FilterSubject and FilterSubjects specified"},
		rule{slices.Contains(c.FilterSubjects, ""), 10139, "consumer filter in FilterSubjects cannot be empty"},
	)
}

func (c *consumerConfig) checkRest() *apiError {
	return firstBroken(
		rule{badSampling(c.SampleFrequency), 10095, "failed to parse consumer sampling configuration"},
		rule{c.FlowControl && c.Heartbeat <= 0, 10108, "consumer with flow control also needs heartbeats"},
		rule{c.Durable != "" && c.Durable != c.Name, 10132, "Consumer Durable and Name have to be equal if both are provided"},
		rule{metadataSize(c.Metadata) > maxMetadata, 10135, "consumer metadata exceeds maximum size of 128KB"},
	)
}

// badSampling reports whether a sampling frequency is invalid. Valid are "", "30" and "30%".
func badSampling(text string) bool {
	n, err := strconv.Atoi(strings.TrimSuffix(text, "%"))
	return text != "" && (err != nil || n < 0)
}

// sampledPercent returns the percentage of acks for which the consumer publishes a metric.
func (c *consumerConfig) sampledPercent() int {
	n, _ := strconv.Atoi(strings.TrimSuffix(c.SampleFrequency, "%")) // 0 for ""
	return n
}

// checkFilters returns an error if a filter is invalid, or if one filter covers another.
func (c *consumerConfig) checkFilters() *apiError {
	for i, f := range c.filter() {
		if !subject.ValidSubscribe(f) {
			return errStreamConfig("invalid filter subject %q", f)
		}
		for _, other := range c.filter()[:i] {
			if subject.Covers(f, other) || subject.Covers(other, f) {
				return apiErrorf(400, 10138, "consumer subject filters cannot overlap")
			}
		}
	}
	return nil
}

// checkStart returns an error if the deliver policy is unknown. It also returns one if the policy
// needs a start sequence or start time that is missing, or does not allow the one that is set.
func (c *consumerConfig) checkStart() *apiError {
	switch c.DeliverPolicy {
	case deliverFromSeq:
		if c.OptStartSeq == 0 {
			return errStartPolicy("consumer delivery policy is deliver by start sequence, but optional start sequence is not set")
		}
	case deliverFromTime:
		if c.OptStartTime == nil {
			return errStartPolicy("consumer delivery policy is deliver by start time, but optional start time is not set")
		}
	case deliverLastPerSubject:
		if len(c.filter()) == 0 {
			return errStartPolicy("consumer delivery policy is deliver last per subject, but optional filter subject is not set")
		}
	case deliverAll, deliverLast, deliverNew:
	default:
		return errStartPolicy("unknown delivery policy %q", c.DeliverPolicy)
	}
	if c.OptStartSeq > 0 && c.DeliverPolicy != deliverFromSeq {
		return errStartPolicy("consumer delivery policy is deliver %s, but optional start sequence is also set", c.DeliverPolicy)
	}
	if c.OptStartTime != nil && c.DeliverPolicy != deliverFromTime {
		return errStartPolicy("consumer delivery policy is deliver %s, but optional start time is also set", c.DeliverPolicy)
	}
	return nil
}

func (c *consumerConfig) checkPull(stream *streamConfig) *apiError {
	if c.DeliverSubject != "" {
		return nil
	}
	switch {
	case c.AckPolicy == ackNone && stream.Retention == retentionWorkQueue:
		return apiErrorf(400, 10084, "consumer in pull mode requires explicit ack policy on workqueue stream")
	case c.Heartbeat > 0:
		return apiErrorf(400, 10088, "consumer idle heartbeat requires a push based consumer")
	case c.FlowControl:
		return apiErrorf(400, 10089, "consumer flow control requires a push based consumer")
	case c.DeliverGroup != "":
		return errConsumerCreate("a deliver group requires a push based consumer")
	case c.MaxRequestExpires > 0 && c.MaxRequestExpires < time.Millisecond:
		return apiErrorf(400, 10115, "consumer max request expires needs to be >= 1ms")
	}
	return nil
}

func (c *consumerConfig) checkPush() *apiError {
	if c.DeliverSubject == "" {
		return nil
	}
	switch {
	case subject.HasWildcard(c.DeliverSubject):
		return apiErrorf(400, 10079, "consumer deliver subject has wildcards")
	case !subject.ValidPublish(c.DeliverSubject):
		return apiErrorf(400, 10112, "invalid push consumer deliver subject")
	case c.MaxWaiting != 0:
		return apiErrorf(400, 10080, "consumer in push mode can not set max waiting")
	case c.MaxAckPending > 0 && c.AckPolicy == ackNone:
		return apiErrorf(400, 10082, "consumer requires ack policy for max ack pending")
	case c.Heartbeat > 0 && c.Heartbeat < minDuration:
		return apiErrorf(400, 10083, "consumer idle heartbeat needs to be >= 100ms")
	}
	return nil
}

// checkUpdate returns an error if c changes a field of old that cannot be changed.
func (c *consumerConfig) checkUpdate(old *consumerConfig) *apiError {
	sameTime := c.OptStartTime == old.OptStartTime ||
		c.OptStartTime != nil && old.OptStartTime != nil && c.OptStartTime.Equal(*old.OptStartTime)
	for _, rule := range []struct {
		same bool
		what string
	}{
		{c.DeliverPolicy == old.DeliverPolicy, "deliver policy"},
		{c.MemoryStorage == old.MemoryStorage, "storage type"},
		{c.OptStartSeq == old.OptStartSeq, "start sequence"},
		{sameTime, "start time"},
		{c.AckPolicy == old.AckPolicy, "ack policy"},
		{c.ReplayPolicy == old.ReplayPolicy, "replay policy"},
		{c.Heartbeat == old.Heartbeat, "heart beats"},
		{c.FlowControl == old.FlowControl, "flow control"},
		{c.MaxWaiting == old.MaxWaiting || (c.DeliverSubject == "") != (old.DeliverSubject == ""), "max waiting"},
	} {
		if !rule.same {
			return errConsumerCreate("%s can not be updated", rule.what)
		}
	}
	switch {
	case old.DeliverSubject == "" && c.DeliverSubject != "":
		return errConsumerCreate("can not update pull consumer to push based")
	case old.DeliverSubject != "" && c.DeliverSubject == "":
		return errConsumerCreate("can not update push consumer to pull based")
	}
	return nil
}

// equal reports whether two configurations are equal. It ignores metadata that servers add.
func (c *consumerConfig) equal(other *consumerConfig) bool {
	a, b := *c, *other
	a.Metadata, b.Metadata = userMetadata(a.Metadata), userMetadata(b.Metadata)
	textA, errA := json.Marshal(a)
	textB, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(textA) == string(textB)
}
