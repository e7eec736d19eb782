package jetstream

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/store"
	"vigil/internal/subject"
)

// streamConfig is the configuration of a stream in the API. For sizes and counts, 0 and -1 mean no
// limit; withDefaults sets -1. Durations are in nanoseconds.
type streamConfig struct {
	Name                 string            `json:"name"`
	Description          string            `json:"description,omitempty"`
	Subjects             []string          `json:"subjects,omitempty"`
	Retention            string            `json:"retention"`
	MaxConsumers         int               `json:"max_consumers"`
	MaxMsgs              int64             `json:"max_msgs"`
	MaxBytes             int64             `json:"max_bytes"`
	MaxAge               time.Duration     `json:"max_age"`
	MaxMsgsPerSubject    int64             `json:"max_msgs_per_subject"`
	MaxMsgSize           int64             `json:"max_msg_size"`
	Discard              string            `json:"discard"`
	Storage              string            `json:"storage"`
	Replicas             int               `json:"num_replicas"`
	NoAck                bool              `json:"no_ack,omitempty"`
	Duplicates           time.Duration     `json:"duplicate_window,omitempty"`
	Compression          string            `json:"compression"`
	FirstSeq             uint64            `json:"first_seq,omitempty"`
	AllowDirect          bool              `json:"allow_direct"`
	MirrorDirect         bool              `json:"mirror_direct"`
	DiscardNewPerSubject bool              `json:"discard_new_per_subject,omitempty"`
	Sealed               bool              `json:"sealed"`
	DenyDelete           bool              `json:"deny_delete"`
	DenyPurge            bool              `json:"deny_purge"`
	AllowRollup          bool              `json:"allow_rollup_hdrs"`
	ConsumerLimits       consumerLimits    `json:"consumer_limits"`
	Metadata             map[string]string `json:"metadata,omitempty"`

	sourcesConfig
	unsupportedStream
}

type consumerLimits struct {
	InactiveThreshold time.Duration `json:"inactive_threshold,omitempty"`
	MaxAckPending     int           `json:"max_ack_pending,omitempty"`
}

// unsupportedStream has the fields for features that Vigil does not have. If one of them is set,
// the request is refused. Clients may send the fields with empty values, see isEmpty.
type unsupportedStream struct {
	Placement         json.RawMessage `json:"placement,omitempty"`
	SubjectTransform  json.RawMessage `json:"subject_transform,omitempty"`
	RePublish         json.RawMessage `json:"republish,omitempty"`
	AllowMsgTTL       json.RawMessage `json:"allow_msg_ttl,omitempty"`
	DeleteMarkerTTL   json.RawMessage `json:"subject_delete_marker_ttl,omitempty"`
	AllowMsgCounter   json.RawMessage `json:"allow_msg_counter,omitempty"`
	AllowAtomic       json.RawMessage `json:"allow_atomic,omitempty"`
	AllowMsgSchedules json.RawMessage `json:"allow_msg_schedules,omitempty"`
	PersistMode       json.RawMessage `json:"persist_mode,omitempty"`
	AllowBatched      json.RawMessage `json:"allow_batched,omitempty"`
	Pedantic          json.RawMessage `json:"pedantic,omitempty"`
}

// unsupportedField returns the name of the first field that is set. If no field is set, it returns
// "" and also removes empty values such as [], so that answers do not include them.
func (u *unsupportedStream) unsupportedField() string {
	for _, field := range []struct {
		name  string
		value json.RawMessage
	}{
		{"placement", u.Placement}, {"subject_transform", u.SubjectTransform},
		{"republish", u.RePublish}, {"allow_msg_ttl", u.AllowMsgTTL}, {"subject_delete_marker_ttl", u.DeleteMarkerTTL},
		{"allow_msg_counter", u.AllowMsgCounter}, {"allow_atomic", u.AllowAtomic}, {"allow_msg_schedules", u.AllowMsgSchedules},
		{"persist_mode", u.PersistMode}, {"allow_batched", u.AllowBatched}, {"pedantic", u.Pedantic},
	} {
		if !isEmpty(field.value) {
			return field.name
		}
	}
	*u = unsupportedStream{AllowMsgTTL: json.RawMessage("false")} // nats-server always includes this field
	return ""
}

// isEmpty reports whether a JSON value means that a field is not set. Some clients send such
// fields, too: as objects with only empty fields, or as the zero time.
func isEmpty(value json.RawMessage) bool {
	switch string(value) {
	case "", "null", "false", "0", `""`, "[]", `"default"`, `"0001-01-01T00:00:00Z"`:
		return true
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) != nil {
		return false
	}
	for _, field := range fields {
		if !isEmpty(field) {
			return false
		}
	}
	return true
}

const (
	retentionLimits    = "limits"
	retentionInterest  = "interest"
	retentionWorkQueue = "workqueue"

	discardOld = "old"
	discardNew = "new"

	storageFile   = "file"
	storageMemory = "memory"

	// duplicateWindow is the default of duplicate_window: the time in which a stream detects a
	// message with the same ID.
	duplicateWindow = 2 * time.Minute
	// minDuration is the minimum of max_age, duplicate_window and idle_heartbeat.
	minDuration = 100 * time.Millisecond
	// maxDescription and maxMetadata limit the description and the metadata of a stream or
	// consumer, in bytes.
	maxDescription, maxMetadata = 4 << 10, 128 << 10
)

// withDefaults returns c with defaults for all fields that are not set.
func (c streamConfig) withDefaults(limits *Limits) streamConfig {
	for _, field := range []struct {
		value        *string
		defaultValue string
	}{{&c.Retention, retentionLimits}, {&c.Discard, discardOld}, {&c.Storage, storageFile}, {&c.Compression, "none"}} {
		if *field.value == "" {
			*field.value = field.defaultValue
		}
	}
	for _, limit := range []*int64{&c.MaxMsgs, &c.MaxBytes, &c.MaxMsgsPerSubject, &c.MaxMsgSize} {
		if *limit <= 0 {
			*limit = -1
		}
	}
	if c.MaxConsumers <= 0 {
		c.MaxConsumers = -1
	}
	if c.Replicas == 0 {
		c.Replicas = 1
	}
	if c.Duplicates == 0 {
		c.Duplicates = lowestLimit(duplicateWindow, limits.DuplicateWindow, c.MaxAge)
	}
	if len(c.Subjects) == 0 && !c.hasSources() {
		c.Subjects = []string{c.Name}
	}
	if c.Sealed { // the messages of a sealed stream cannot change
		c.MaxAge, c.Discard, c.DenyDelete, c.DenyPurge, c.AllowRollup = 0, discardNew, true, true, false
	}
	return c
}

// check returns the first error in c. Call withDefaults first.
func (c *streamConfig) check(limits *Limits) *apiError {
	if !validName(c.Name) {
		return errStreamConfig("stream name is required, has at most %d bytes, and can not contain spaces, '.', '*', '>', '\\' or '/'", maxName)
	}
	if field := c.unsupportedField(); field != "" {
		return errStreamConfig("%s is not supported", field)
	}
	if c.Replicas < 0 {
		return errNegativeReplicas
	}
	for _, rule := range []struct {
		broken bool
		text   string
	}{
		{len(c.Description) > maxDescription, "the description is too long"},
		{metadataSize(c.Metadata) > maxMetadata, "the metadata is too long"},
		{!slices.Contains([]string{retentionLimits, retentionInterest, retentionWorkQueue}, c.Retention), "invalid retention"},
		{c.Discard != discardOld && c.Discard != discardNew, "invalid discard policy"},
		{c.Storage != storageFile && c.Storage != storageMemory, "invalid storage type"},
		{c.Compression != "none" && c.Compression != "s2", "invalid compression"},
		{c.MaxAge < 0, "max age can not be negative"},
		{c.MaxAge > 0 && c.MaxAge < minDuration, "max age needs to be >= 100ms"},
		{c.Duplicates < 0, "duplicates window can not be negative"},
		{c.Duplicates < minDuration, "duplicates window needs to be >= 100ms"},
		{c.MaxAge > 0 && c.Duplicates > c.MaxAge, "duplicates window can not be larger than max age"},
		{exceeds(c.Duplicates, limits.DuplicateWindow), fmt.Sprintf("duplicates window can not be larger than server limit of %v", limits.DuplicateWindow)},
		{c.DenyPurge && c.AllowRollup, "roll-ups require the purge permission"},
		{c.DiscardNewPerSubject && c.Discard != discardNew, "discard new per subject requires discard new policy to be set"},
		{c.DiscardNewPerSubject && c.MaxMsgsPerSubject <= 0, "discard new per subject requires max msgs per subject > 0"},
	} {
		if rule.broken {
			return errStreamConfig("%s", rule.text)
		}
	}
	return c.checkSubjects()
}

// metadataSize returns the length of all keys and values.
func metadataSize(m map[string]string) (n int) {
	for key, value := range m {
		n += len(key) + len(value)
	}
	return n
}

// reservedSubjects are the subjects of the API and of the system. Only a stream with no_ack may
// store them. Other streams send an ack for each message, and a client would take this ack for the
// answer to its API request. Events are an exception: any stream may store subjects that start with
// $JS.EVENT or $SYS.ACCOUNT.
var reservedSubjects = []string{"$JS.>", "$JSC.>", "$NRG.>", "$SYS.>"}

func (c *streamConfig) checkSubjects() *apiError {
	for i, s := range c.Subjects {
		if !subject.ValidSubscribe(s) {
			return errStreamConfig("invalid subject %q", s)
		}
		if s == ">" && !c.NoAck {
			return errStreamConfig("capturing all subjects requires no-ack to be true")
		}
		onlyEvents := subject.Covers("$JS.EVENT.>", s) || subject.Covers("$SYS.ACCOUNT.>", s)
		for _, reserved := range reservedSubjects {
			if !c.NoAck && !onlyEvents && subject.Overlap(s, reserved) {
				return errStreamConfig("subject %q overlaps with the API's: that requires no-ack to be true", s)
			}
		}
		for _, other := range c.Subjects[:i] {
			if other == s {
				return errStreamConfig("duplicate subjects detected")
			}
			if subject.Overlap(s, other) {
				return errStreamConfig("subject %q overlaps with %q", other, s)
			}
		}
	}
	return nil
}

// checkUpdate returns an error if c changes a field of old that cannot be changed.
func (c *streamConfig) checkUpdate(old *streamConfig) *apiError {
	for _, rule := range []struct {
		broken bool
		text   string
	}{
		{c.Storage != old.Storage, "can not change storage type"},
		{c.Retention != old.Retention && (c.Retention == retentionWorkQueue || old.Retention == retentionWorkQueue),
			"can not change retention policy to/from workqueue"},
		{old.Sealed && !c.Sealed, "can not unseal a sealed stream"},
		{old.DenyDelete && !c.DenyDelete, "can not cancel deny message deletes"},
		{old.DenyPurge && !c.DenyPurge, "can not cancel deny purge"},
	} {
		if rule.broken {
			return errStreamConfig("stream configuration update %s", rule.text)
		}
	}
	return nil
}

// equal reports whether two configurations are equal. It ignores metadata that servers add.
func (c *streamConfig) equal(other *streamConfig) bool {
	a, b := *c, *other
	a.Metadata, b.Metadata = userMetadata(a.Metadata), userMetadata(b.Metadata)
	textA, errA := json.Marshal(a)
	textB, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(textA) == string(textB)
}

// userMetadata returns the metadata without the entries that servers add.
func userMetadata(m map[string]string) map[string]string {
	m = maps.Clone(m)
	maps.DeleteFunc(m, func(key, _ string) bool { return strings.HasPrefix(key, "_nats.") })
	if len(m) == 0 {
		return nil
	}
	return m
}

// storeLimits returns the limits at which the store removes old messages. With discard "new", the
// store applies only the age and the limit per subject. For the other limits, checkLimits refuses
// new messages.
func (c *streamConfig) storeLimits() store.Limits {
	l := store.Limits{Age: c.MaxAge}
	if c.MaxMsgsPerSubject > 0 {
		l.PerSubject = uint64(c.MaxMsgsPerSubject)
	}
	if c.Discard == discardOld {
		l.Messages, l.Bytes = uint64(max(c.MaxMsgs, 0)), uint64(max(c.MaxBytes, 0))
	}
	return l
}
