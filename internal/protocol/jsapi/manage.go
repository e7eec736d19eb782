package jsapi

//vigil:pure

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// StreamList is the subject of the request for a page of the streams and their states.
const StreamList = Prefix + "STREAM.LIST"

// CreateStream returns the subject of the request that creates a stream. The request is a StreamSettings.
func CreateStream(stream string) string { return Prefix + "STREAM.CREATE." + stream }

// DeleteStream returns the subject of the request that deletes a stream.
func DeleteStream(stream string) string { return Prefix + "STREAM.DELETE." + stream }

// ConsumerListOf returns the subject of the request for a page of a stream's consumers.
func ConsumerListOf(stream string) string { return Prefix + "CONSUMER.LIST." + stream }

// StreamSettings is the part of a stream's configuration that decides which messages it keeps. A limit of 0 or -1 is none.
// A request leaves out all zero values, because a server refuses fields that are newer than it.
type StreamSettings struct {
	Name            string        `json:"name"`
	Subjects        []string      `json:"subjects,omitempty"`
	Storage         string        `json:"storage,omitempty"`
	Retention       string        `json:"retention,omitempty"`
	Discard         string        `json:"discard,omitempty"`
	MaxAge          time.Duration `json:"max_age,omitempty"`
	MaxBytes        int64         `json:"max_bytes,omitempty"`
	MaxMessages     int64         `json:"max_msgs,omitempty"`
	MaxPerSubject   int64         `json:"max_msgs_per_subject,omitempty"`
	MaxMessageSize  int64         `json:"max_msg_size,omitempty"`
	Replicas        int           `json:"num_replicas,omitempty"`
	DuplicateWindow time.Duration `json:"duplicate_window,omitempty"`

	DiscardNewPerSubject bool `json:"discard_new_per_subject,omitempty"`
}

// DiscardsPerSubject reports whether a new message can replace an old one with its subject. DiscardNew does not prevent that.
func (s StreamSettings) DiscardsPerSubject() bool {
	return s.MaxPerSubject > 0 && !s.DiscardNewPerSubject
}

// The values of StreamSettings in the streams that Vigil creates.
const (
	FileStorage     = "file"
	LimitsRetention = "limits"
	DiscardOld      = "old"
	DiscardNew      = "new" // with the retention WorkQueue
)

// Values of Error.ErrCode in the response to CreateStream.
const (
	ErrMaxStreams       = 10027
	ErrNoDiskSpace      = 10047
	ErrNameInUse        = 10058 // by a stream with another configuration
	ErrOverlap          = 10065
	ErrMaxBytesRequired = 10113
)

// ErrNoJetStream is the error for the status "no responders", if JetStream has never answered.
var ErrNoJetStream = errors.New("the server has no JetStream; start it with --jetstream, or connect a leaf node to its hub")

// remedies has advice for values of Error.ErrCode.
var remedies = map[int]string{
	ErrDisabled:         "start the server with --jetstream",
	ErrNotEnabled:       "start the server with --jetstream; if it has accounts, add 'jetstream: enabled' to this one",
	ErrOverlap:          "choose other subjects, or use that stream: 'vigil stream ls' lists them",
	ErrNotClustered:     "a single server has only 1 replica",
	ErrNoPeers:          "choose fewer replicas or bytes, or start more servers",
	ErrMaxStreams:       "raise the account's max_streams, or remove a stream that is no longer used",
	ErrNoDiskSpace:      "choose a lower limit for the bytes, or give JetStream more disk space",
	ErrMaxBytesRequired: "set a limit for the bytes",
}

// WithRemedy adds advice to a refusal of JetStream, if there is any. It returns other errors unchanged.
func WithRemedy(err error) error {
	if e, ok := errors.AsType[*Error](err); ok && remedies[e.ErrCode] != "" {
		return fmt.Errorf("%w; %s", err, remedies[e.ErrCode])
	}
	return err
}

// maxStreamName is the servers' limit for the name of a stream, in bytes.
const maxStreamName = 255

// CheckStreamName returns an error if a stream cannot have this name. The name is a token in the subjects of requests,
// so a server may not answer a request with an invalid one.
func CheckStreamName(name string) error {
	isForbidden := func(r rune) bool { return strings.ContainsRune(` .*>/\`, r) || unicode.IsControl(r) }
	if name == "" || len(name) > maxStreamName || !utf8.ValidString(name) || strings.ContainsFunc(name, isForbidden) {
		return fmt.Errorf(`stream name %.60q: want a name such as ORDERS, of at most %d bytes, without spaces or any of . * > / \`, name, maxStreamName)
	}
	return nil
}
