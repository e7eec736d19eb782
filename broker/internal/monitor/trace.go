package monitor

import (
	"encoding/json"
	"time"
)

// Trace describes where a published message went. It has the JSON fields of nats-server's message
// tracing. The first event is the arrival of the message.
type Trace struct {
	Request TraceRequest `json:"request"`
	Events  []TraceEvent `json:"events"`
}

// TraceRequest describes the traced message.
type TraceRequest struct {
	Header map[string][]string `json:"header,omitempty"`
	Size   int                 `json:"msgsize,omitempty"`
}

// TraceEvent is a part of a [Trace]. It describes the publisher, a mapping, a subscriber or a stream.
type TraceEvent struct {
	Type TraceType `json:"type"`
	Time time.Time `json:"ts"`
	*TracedClient
	*TracedStream
	MappedTo string `json:"to,omitempty"`    // the new subject, after a mapping or in another account
	Error    string `json:"error,omitempty"` // why the message was not delivered
}

// TraceType is the type of a [TraceEvent].
type TraceType string

const (
	TraceArrived   TraceType = "in"
	TraceMapped    TraceType = "sm"
	TraceDelivered TraceType = "eg"
	TraceStored    TraceType = "js"
	TraceExported  TraceType = "se" // another account imports the message
	TraceImported  TraceType = "si" // the message is a request to a service of another account
)

// TracedClient is the publisher, or the client that got the message.
type TracedClient struct {
	Kind    int    `json:"kind"` // 0 for a client, or TracedLeaf
	CID     uint64 `json:"cid"`
	Name    string `json:"name,omitempty"`
	Account string `json:"acc,omitempty"`  // of the publisher, or the other account of an import
	Subject string `json:"subj,omitempty"` // of the message
	Pattern string `json:"sub,omitempty"`  // subject of the subscription
	Queue   string `json:"queue,omitempty"`
}

// TracedStream is a stream that stores the message.
type TracedStream struct {
	Name    string `json:"stream"`
	Subject string `json:"subject"`
}

// Trace returns a trace as JSON, together with a description of the server.
func (m *Monitor) Trace(t *Trace) []byte {
	text, _ := json.Marshal(struct { // cannot fail with these types
		Server serverInfo `json:"server"`
		*Trace
	}{m.describe(), t})
	return text
}

// TracedLeaf is the Kind of a TracedClient that is a hub or a leaf node.
const TracedLeaf = 4
