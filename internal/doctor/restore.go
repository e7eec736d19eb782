package doctor

//vigil:pure

import (
	"fmt"
	"math"
	"strconv"

	"vigil/internal/protocol/jsapi"
)

// apiState describes a server's JetStream API. Only STREAM.INFO has the level in a stream's metadata; lists do not.
type apiState struct {
	Level int `json:"level"`
}

// isInRestore reports whether a restore has added the consumer, but not yet the messages up to its position. The rule is
// that of Vigil's readers. It also applies to replicas here, because jsz shows the consumers at the server that restores.
func (c reportedConsumer) isInRestore() bool {
	return c.lastSequence != nil && c.forRules().IsInRestoreOf(c.streamForRules())
}

// forRules and streamForRules return the fields that the rules of package jsapi need.
func (c *Consumer) forRules() *jsapi.Consumer {
	return &jsapi.Consumer{Created: c.Created, Delivered: c.Delivered}
}

func (c reportedConsumer) streamForRules() *jsapi.Stream {
	s := c.stream
	level := math.MaxInt32 // an unknown server may be one that shows a restore
	if s.api != nil {
		level = s.api.Level
	}
	stream := jsapi.Stream{
		Created:   s.Created,
		Timestamp: c.server.Now,
		Config:    jsapi.StreamConfig{Metadata: map[string]string{"_nats.level": strconv.Itoa(level)}},
		State:     jsapi.StreamState{Messages: s.State.Messages, FirstTime: s.State.First, LastTime: s.State.Last, LastSeq: *c.lastSequence},
	}
	if s.Config.Mirror != nil {
		stream.Config.Mirror = new(jsapi.Source)
	}
	return &stream
}

func (c reportedConsumer) restoreFinding() Finding {
	return Finding{Level: Warning, Remedy: "wait until the restore has ended; keep the consumer, because it has its reader's position",
		Text: fmt.Sprintf("seems to wait for a restore from a backup: its position is sequence %d, and the stream has reached %d",
			c.Delivered.Stream, *c.lastSequence)}
}
