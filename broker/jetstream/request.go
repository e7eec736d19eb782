package jetstream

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

const apiPrefix = "$JS.API."

// apiRequest is a request to the JetStream API.
type apiRequest struct {
	names   []string // tokens of the subject after the verb, for example the names of a stream and a consumer
	kind    string   // see newHead
	reply   []byte
	header  []byte
	payload []byte
	// answerHeader is the header block of the answer. A handler can set it.
	answerHeader []byte
}

// parse decodes the payload into v. It does nothing if the payload is empty. An unknown field is an
// error: it may be a feature that Vigil does not support, and the client must know that.
func (r *apiRequest) parse(v any) *apiError {
	if len(bytes.TrimSpace(r.payload)) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(r.payload))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return errJSON(err)
	}
	return nil
}

// parseTransfer parses the request for a backup or restore, which must not be empty.
func (r *apiRequest) parseTransfer(v any) *apiError {
	if text := string(bytes.TrimSpace(r.payload)); text == "" || text == "{}" {
		return errBadRequest
	}
	return r.parse(v)
}

// detach copies a request out of the read buffer.
func (r *apiRequest) detach() {
	r.reply, r.header, r.payload = bytes.Clone(r.reply), bytes.Clone(r.header), bytes.Clone(r.payload)
}

// hasLevel reports whether the API has the level that a client requires.
func hasLevel(text string) bool {
	level, err := strconv.Atoi(text)
	return err == nil && level <= service.APILevel
}

// streamRequest is a request to create or update a stream.
type streamRequest struct {
	streamConfig
	// Pedantic refuses a configuration that the defaults would change in unexpected ways.
	Pedantic bool `json:"pedantic"`
}

// parseStreamRequest parses a request. The name in the configuration must be the name in the
// request's subject.
func (r *apiRequest) parseStreamRequest() (request streamRequest, err *apiError) {
	if err := r.parse(&request); err != nil {
		return request, err
	}
	if err := request.checkNamedValues(); err != nil {
		return request, err
	}
	if request.Name != r.names[0] || len(r.names) > 1 {
		return request, errNameMismatch
	}
	return request, nil
}

// consumerRequest is a request to create or update a consumer.
type consumerRequest struct {
	Stream string         `json:"stream_name"`
	Config consumerConfig `json:"config"`
	// Action is "update" if the consumer must exist, and "create" if there must be no consumer with
	// the same name and another configuration. It is "" if the request can create or update the
	// consumer.
	Action   string `json:"action"`
	Pedantic bool   `json:"pedantic"` // see checkPedantic
}

// parseConsumerRequest parses a request whose subject ends with <stream>, <stream>.<consumer> or
// <stream>.<consumer>.<filter>.
func (r *apiRequest) parseConsumerRequest() (request consumerRequest, err *apiError) {
	config := &request.Config
	if err = r.parse(&request); err == nil {
		config.PauseUntil, err = inUTC(config.PauseUntil)
	}
	if err = cmp.Or(err, config.checkPolicyNames()); err != nil {
		return request, err
	}
	if a := request.Action; a != "" && a != "create" && a != "update" {
		return request, errJSON(fmt.Errorf("unknown consumer action: %q", a))
	}
	named, subjectFilter := len(r.names) > 1, ""
	if named {
		config.Name, subjectFilter = r.names[1], strings.Join(r.names[2:], ".")
	}
	err = firstBroken(
		rule{request.Stream != r.names[0], errNameMismatch.ErrCode, errNameMismatch.Description},
		rule{strings.ContainsAny(config.Name, `\/`), 10127, "Consumer name can not contain path separators"},
		rule{named && config.Durable != "" && config.Durable != config.Name, 10017, "consumer name in subject does not match durable name in request"},
		rule{!named && config.Durable != "", 10020, "consumer expected to be ephemeral but a durable name was set in request"},
		rule{subjectFilter != "" && len(config.FilterSubjects) > 0, 10137, "consumer with multiple subject filters cannot use subject based API"},
		rule{subjectFilter != "" && config.FilterSubject != subjectFilter, 10131, "Consumer create request did not match filtered subject from create subject"},
	)
	if err == nil && config.Replicas > 1 {
		err = errReplicas
	}
	return request, err
}

// getRequest is a request for one message: the message with a sequence, the last message of a
// subject, or the first message of a subject from a sequence or time on.
type getRequest struct {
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

// selectsNothing reports whether the request has no field that selects a message.
func (r *getRequest) selectsNothing() bool {
	return r.Seq == 0 && r.StartTime == nil && r.LastFor == "" && r.NextFor == "" && len(r.MultiLast) == 0
}

// hasConflict reports whether the request has fields that exclude each other, such as a sequence and
// a start time.
func (r *getRequest) hasConflict() bool {
	severalMessages := r.Batch > 0 || len(r.MultiLast) > 0
	return r.Seq > 0 && r.StartTime != nil ||
		r.LastFor != "" && (r.Seq > 0 || r.StartTime != nil || r.NextFor != "" || severalMessages) ||
		r.NextFor != "" && len(r.MultiLast) > 0 ||
		r.UpToSeq > 0 && r.UpToTime != nil
}
