package api

//vigil:pure

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"vigil/broker/internal/service"
	"vigil/broker/internal/store"
)

// Prefix begins the subjects of requests.
const Prefix = "$JS.API."

// PurgeVerb and the name of an account follow Prefix in a request that deletes all streams of that account. Only users of
// the system account may send it. That account has no engine, so the service answers.
const PurgeVerb = "ACCOUNT.PURGE."

// Request is a request to the JetStream API.
type Request struct {
	Subject string   // without Prefix; "" for a chunk of a restore
	Names   []string // tokens of the subject after the verb, for example the names of a stream and a consumer
	Kind    string   // a part of the answer's type, such as "stream_create"
	Reply   []byte
	Header  []byte
	Payload []byte
	// AnswerHeader is the header block of the answer. A handler can set it.
	AnswerHeader []byte
}

// Parse decodes the payload into v. It does nothing if the payload is empty. An unknown field is an
// error: it may be a feature that Vigil does not support, and the client must know that.
func (r *Request) Parse(v any) *Error {
	if len(bytes.TrimSpace(r.Payload)) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(r.Payload))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return ErrJSON(err)
	}
	return nil
}

// ParseTransfer parses the request for a backup or restore, which must not be empty.
func (r *Request) ParseTransfer(v any) *Error {
	if text := string(bytes.TrimSpace(r.Payload)); text == "" || text == "{}" {
		return ErrBadRequest
	}
	return r.Parse(v)
}

// Detach copies a request out of the read buffer.
func (r *Request) Detach() {
	r.Reply, r.Header, r.Payload = bytes.Clone(r.Reply), bytes.Clone(r.Header), bytes.Clone(r.Payload)
}

// HasLevel reports whether the API has the level that a client requires.
func HasLevel(text string) bool {
	level, err := strconv.Atoi(text)
	return err == nil && level <= service.APILevel
}

// StreamRequest is a request to create or update a stream.
type StreamRequest struct {
	StreamConfig
	// Pedantic refuses a configuration that the defaults would change in unexpected ways.
	Pedantic bool `json:"pedantic"`
}

// ParseStream parses a request. The name in the configuration must be the name in the
// request's subject.
func (r *Request) ParseStream() (request StreamRequest, err *Error) {
	if err := r.Parse(&request); err != nil {
		return request, err
	}
	if err := request.checkNamedValues(); err != nil {
		return request, err
	}
	if request.Name != r.Names[0] || len(r.Names) > 1 {
		return request, ErrNameMismatch
	}
	return request, nil
}

// ConsumerRequest is a request to create or update a consumer.
type ConsumerRequest struct {
	Stream string         `json:"stream_name"`
	Config ConsumerConfig `json:"config"`
	// Action is "update" if the consumer must exist, and "create" if there must be no consumer with
	// the same name and another configuration. It is "" if the request can create or update the
	// consumer.
	Action   string `json:"action,omitempty"`
	Pedantic bool   `json:"pedantic,omitempty"` // refuses a configuration that the defaults or limits would change
}

// ParseConsumer parses a request whose subject ends with <stream>, <stream>.<consumer> or
// <stream>.<consumer>.<filter>.
func (r *Request) ParseConsumer() (request ConsumerRequest, err *Error) {
	config := &request.Config
	err = r.Parse(&request)
	if err == nil {
		config.PauseUntil, err = InUTC(config.PauseUntil)
	}
	if err = cmp.Or(err, config.checkPolicyNames()); err != nil {
		return request, err
	}
	if a := request.Action; a != "" && a != "create" && a != "update" {
		return request, ErrJSON(fmt.Errorf("unknown consumer action: %q", a))
	}
	named, subjectFilter := len(r.Names) > 1, ""
	if named {
		config.Name, subjectFilter = r.Names[1], strings.Join(r.Names[2:], ".")
	}
	err = firstBroken(
		rule{request.Stream != r.Names[0], ErrNameMismatch.ErrCode, ErrNameMismatch.Description},
		rule{strings.ContainsAny(config.Name, `\/`), 10127, "Consumer name can not contain path separators"},
		rule{named && config.Durable != "" && config.Durable != config.Name, 10017, "consumer name in subject does not match durable name in request"},
		rule{!named && config.Durable != "", 10020, "consumer expected to be ephemeral but a durable name was set in request"},
		rule{subjectFilter != "" && len(config.FilterSubjects) > 0, 10137, "consumer with multiple subject filters cannot use subject based API"},
		rule{subjectFilter != "" && config.FilterSubject != subjectFilter, 10131, "Consumer create request did not match filtered subject from create subject"},
	)
	if err == nil && config.Replicas > 1 {
		err = ErrReplicas
	}
	return request, err
}

// GetRequest is a request for one message: the message with a sequence, the last message of a
// subject, or the first message of a subject from a sequence or time on.
type GetRequest struct {
	Seq       uint64     `json:"seq"`
	LastFor   string     `json:"last_by_subj"`
	NextFor   string     `json:"next_by_subj"`
	StartTime *time.Time `json:"start_time"`
	NoHeader  bool       `json:"no_hdr"`

	// Batch is the number of messages that a direct get returns, and MaxBytes limits their size.
	Batch    int `json:"batch"`
	MaxBytes int `json:"max_bytes"`

	// MultiLast makes a direct get return the last message of each matching subject. Messages after
	// UpToSeq or from UpToTime on do not count.
	MultiLast store.Filter `json:"multi_last"`
	UpToSeq   uint64       `json:"up_to_seq"`
	UpToTime  *time.Time   `json:"up_to_time"`
}

// SelectsNothing reports whether the request has no field that selects a message.
func (r *GetRequest) SelectsNothing() bool {
	return r.Seq == 0 && r.StartTime == nil && r.LastFor == "" && r.NextFor == "" && len(r.MultiLast) == 0
}

// HasConflict reports whether the request has fields that exclude each other, such as a sequence and
// a start time.
func (r *GetRequest) HasConflict() bool {
	severalMessages := r.Batch > 0 || len(r.MultiLast) > 0
	return r.Seq > 0 && r.StartTime != nil ||
		r.LastFor != "" && (r.Seq > 0 || r.StartTime != nil || r.NextFor != "" || severalMessages) ||
		r.NextFor != "" && len(r.MultiLast) > 0 ||
		r.UpToSeq > 0 && r.UpToTime != nil
}

// AdvisoryPrefix begins the subjects of advisories. These tell clients and streams that something has happened, such as
// the deletion of a stream.
const AdvisoryPrefix = "$JS.EVENT.ADVISORY."
