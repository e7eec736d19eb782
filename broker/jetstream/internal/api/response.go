package api

//vigil:pure

import (
	"time"

	"vigil/broker/internal/service"
)

// Head has the first fields of all answers.
type Head struct {
	Type  string `json:"type"`
	Error *Error `json:"error,omitempty"`
}

// NewHead returns the first fields for an answer of a kind, such as "stream_create".
func NewHead(kind string) Head {
	return Head{Type: "io.nats.jetstream.api.v1." + kind + "_response"}
}

// Success is the answer to a request that returns no data.
type Success struct {
	Head
	Success bool `json:"success"`
}

// Page has the fields of an answer that contains only a part of a list.
type Page struct {
	Total  int `json:"total"`
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
}

const (
	// The maximum number of elements in one answer, as in nats-server.
	NamesLimit = 1024
	ListLimit  = 256
)

// PageOf returns the part of a list that starts at offset, with at most limit elements.
func PageOf[T any](list []T, offset, limit int) ([]T, Page) {
	offset = min(max(offset, 0), len(list))
	p := Page{Total: len(list), Offset: offset, Limit: limit}
	return list[offset:min(offset+limit, len(list))], p
}

// StreamInfo has the configuration and the state of a stream.
type StreamInfo struct {
	Config  StreamConfig        `json:"config"`
	Created time.Time           `json:"created"`
	State   service.StreamState `json:"state"`
	Domain  string              `json:"domain,omitempty"`
	Cluster *service.Cluster    `json:"cluster,omitempty"`
	SourcesInfo
	Now time.Time `json:"ts"`
}

// SourcesInfo has the fields of a stream's information about its mirror or sources.
type SourcesInfo struct {
	Mirror  *service.SourceInfo  `json:"mirror,omitempty"`
	Sources []service.SourceInfo `json:"sources,omitempty"`
}

// StreamResponse is the answer to a request that creates, updates or describes a stream.
type StreamResponse struct {
	Head
	StreamInfo
	DidCreate bool `json:"did_create,omitempty"`
}

// ConsumerResponse is the answer to a request that creates, updates or describes a consumer.
type ConsumerResponse struct {
	Head
	service.ConsumerInfo
}

// AccountInfo is the answer to $JS.API.INFO: what the streams of an account use, and their limits.
type AccountInfo struct {
	Head
	TierInfo
	Domain string              `json:"domain,omitempty"`
	API    Stats               `json:"api"`
	Tiers  map[string]TierInfo `json:"tiers,omitempty"`
}

// TierInfo is the usage of the streams with one number of replicas, and their limits.
type TierInfo struct {
	Memory          uint64        `json:"memory"`
	Storage         uint64        `json:"storage"`
	ReservedMemory  uint64        `json:"reserved_memory"`
	ReservedStorage uint64        `json:"reserved_storage"`
	Streams         int           `json:"streams"`
	Consumers       int           `json:"consumers"`
	Limits          AccountLimits `json:"limits"`
}

// AccountLimits are the limits of an account. -1 means no limit.
type AccountLimits struct {
	MaxMemory        int64 `json:"max_memory"`
	MaxStorage       int64 `json:"max_storage"`
	MaxStreams       int   `json:"max_streams"`
	MaxConsumers     int   `json:"max_consumers"`
	MaxAckPending    int   `json:"max_ack_pending"`
	MemoryMaxBytes   int64 `json:"memory_max_stream_bytes"`
	StorageMaxBytes  int64 `json:"storage_max_stream_bytes"`
	MaxBytesRequired bool  `json:"max_bytes_required"`
}

// Stats has the level of the API, and counts its requests.
type Stats struct {
	Level  int    `json:"level"`
	Total  uint64 `json:"total"`
	Errors uint64 `json:"errors"`
}
