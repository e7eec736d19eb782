package delivery

import (
	"encoding/json"
	"time"
)

// messageTrace describes where a published message went. It has the JSON fields of nats-server's message
// tracing. The first event is the arrival of the message.
type messageTrace struct {
	Server  json.RawMessage `json:"server"`
	Request traceRequest    `json:"request"`
	Events  []traceEvent    `json:"events"`
}

// traceRequest describes the traced message.
type traceRequest struct {
	Header map[string][]string `json:"header,omitempty"`
	Size   int                 `json:"msgsize,omitempty"`
}

// traceEvent is a part of a messageTrace. It describes the publisher, a mapping, a subscriber or a stream.
type traceEvent struct {
	Type traceType `json:"type"`
	Time time.Time `json:"ts"`
	*tracedClient
	*tracedStream
	MappedTo *string `json:"to,omitempty"`    // the new subject, after a mapping or in another account; "" if it was dropped
	Error    string  `json:"error,omitempty"` // why the message was not delivered
}

// traceType is the type of a traceEvent.
type traceType string

const (
	traceArrived   traceType = "in"
	traceMapped    traceType = "sm"
	traceDelivered traceType = "eg"
	traceStored    traceType = "js"
	traceExported  traceType = "se" // another account imports the message
	traceImported  traceType = "si" // the message is a request to a service of another account
)

// tracedClient is the publisher, or the client that got the message.
type tracedClient struct {
	Kind    int    `json:"kind"` // 0 for a client, or tracedLeaf
	CID     uint64 `json:"cid"`
	Name    string `json:"name,omitempty"`
	Account string `json:"acc,omitempty"`  // of the publisher, or the other account of an import
	Subject string `json:"subj,omitempty"` // of the message
	Pattern string `json:"sub,omitempty"`  // subject of the subscription
	Queue   string `json:"queue,omitempty"`
}

// tracedStream is a stream that stores the message.
type tracedStream struct {
	Name    string `json:"stream"`
	Subject string `json:"subject"`
}

// tracedLeaf is the Kind of a tracedClient that is a hub or a leaf node.
const tracedLeaf = 4
