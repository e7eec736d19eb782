package streamcmd

//vigil:pure

import (
	"vigil/cmd/vigil/internal/output"
	"vigil/internal/protocol/jsapi"
)

// streamRecord is the line of --json for a stream. A limit of 0 is none.
type streamRecord struct {
	Type            string   `json:"type"` // "stream"
	Name            string   `json:"name"`
	Subjects        []string `json:"subjects"`
	Storage         string   `json:"storage"`
	Retention       string   `json:"retention"`
	Discard         string   `json:"discard"`
	Replicas        int      `json:"replicas"`
	MaxAge          float64  `json:"max_age_ms"`
	MaxBytes        int64    `json:"max_bytes"`
	MaxMessages     int64    `json:"max_msgs"`
	MaxPerSubject   int64    `json:"max_msgs_per_subject"`
	MaxMessageSize  int64    `json:"max_msg_size"`
	DuplicateWindow float64  `json:"dupe_window_ms"`
	Messages        uint64   `json:"messages"`
	Bytes           int64    `json:"bytes"`
	FirstSeq        uint64   `json:"first_seq"`
	LastSeq         uint64   `json:"last_seq"`
	Consumers       int      `json:"consumers"`
}

func streamRecordOf(s streamInfo) streamRecord {
	c := s.Config
	return streamRecord{
		Type:            "stream",
		Name:            c.Name,
		Subjects:        append([]string{}, c.Subjects...), // never null
		Storage:         c.Storage,
		Retention:       c.Retention,
		Discard:         c.Discard,
		Replicas:        c.Replicas,
		MaxAge:          *output.Millis(c.MaxAge),
		MaxBytes:        max(c.MaxBytes, 0),
		MaxMessages:     max(c.MaxMessages, 0),
		MaxPerSubject:   max(c.MaxPerSubject, 0),
		MaxMessageSize:  max(c.MaxMessageSize, 0),
		DuplicateWindow: *output.Millis(c.DuplicateWindow),
		Messages:        s.State.Messages,
		Bytes:           s.State.Bytes,
		FirstSeq:        s.State.FirstSeq,
		LastSeq:         s.State.LastSeq,
		Consumers:       s.State.Consumers,
	}
}

// consumerRecord is the line of --json for a consumer.
type consumerRecord struct {
	Type     string   `json:"type"` // "consumer"
	Stream   string   `json:"stream"`
	Name     string   `json:"name"`
	Subjects []string `json:"subjects"`
	Behind   uint64   `json:"behind"` // Unread + Unacked
	Unread   uint64   `json:"unread"`
	Unacked  int      `json:"unacked"`
	Ahead    uint64   `json:"ahead"` // future messages of the stream that the consumer will skip
	// IsInRestore is set while a restore has not yet added the messages up to the consumer's position.
	IsInRestore bool `json:"in_restore,omitempty"`
}

// aheadOf returns the number of sequences by which the position of c is after the end of s.
func aheadOf(s streamInfo, c jsapi.Consumer) uint64 {
	idle := s.forReaders.Timestamp.Sub(c.Delivered.Active)
	if s.forReaders.Timestamp.IsZero() { // nats-server 2.9
		idle = jsapi.MaxWriteDelay
	}
	if !c.StaysAheadOf(&s.forReaders, idle) {
		return 0
	}
	return c.Delivered.Stream - s.forReaders.State.LastSeq
}

func consumerRecordOf(stream streamInfo, c jsapi.Consumer) consumerRecord {
	r := consumerRecord{
		Type:        "consumer",
		Stream:      stream.Config.Name,
		Name:        c.Name,
		Subjects:    c.Config.AllFilters(),
		Behind:      c.NumPending + uint64(c.Unacked),
		Unread:      c.NumPending,
		Unacked:     c.Unacked,
		IsInRestore: c.IsInRestoreOf(&stream.forReaders),
	}
	if !r.IsInRestore {
		r.Ahead = aheadOf(stream, c)
	}
	return r
}

// removedRecord is the line of --json for vigil stream rm.
type removedRecord struct {
	Type string `json:"type"` // "removed"
	Name string `json:"name"`
}
