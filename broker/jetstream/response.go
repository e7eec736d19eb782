package jetstream

//vigil:pure

import (
	"time"

	"vigil/broker/internal/service"
)

// responseHead has the first fields of all answers.
type responseHead struct {
	Type  string    `json:"type"`
	Error *apiError `json:"error,omitempty"`
}

// newHead returns the first fields for an answer of a kind, such as "stream_create".
func newHead(kind string) responseHead {
	return responseHead{Type: "io.nats.jetstream.api.v1." + kind + "_response"}
}

// success is the answer to a request that returns no data.
type success struct {
	responseHead
	Success bool `json:"success"`
}

// page has the fields of an answer that contains only a part of a list.
type page struct {
	Total  int `json:"total"`
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
}

const (
	// The maximum number of elements in one answer, as in nats-server.
	namesLimit = 1024
	listLimit  = 256
)

// pageOf returns the part of a list that starts at offset, with at most limit elements.
func pageOf[T any](list []T, offset, limit int) ([]T, page) {
	offset = min(max(offset, 0), len(list))
	p := page{Total: len(list), Offset: offset, Limit: limit}
	return list[offset:min(offset+limit, len(list))], p
}

type streamInfo struct {
	Config  streamConfig        `json:"config"`
	Created time.Time           `json:"created"`
	State   service.StreamState `json:"state"`
	Domain  string              `json:"domain,omitempty"`
	Cluster *service.Cluster    `json:"cluster,omitempty"`
	sourcesInfo
	Now time.Time `json:"ts"`
}

// sourcesInfo has the fields of a stream's information about its mirror or sources.
type sourcesInfo struct {
	Mirror  *service.SourceInfo  `json:"mirror,omitempty"`
	Sources []service.SourceInfo `json:"sources,omitempty"`
}

type streamResponse struct {
	responseHead
	streamInfo
	DidCreate bool `json:"did_create,omitempty"`
}

type consumerResponse struct {
	responseHead
	service.ConsumerInfo
}

type accountInfo struct {
	responseHead
	tierInfo
	Domain string              `json:"domain,omitempty"`
	API    apiStats            `json:"api"`
	Tiers  map[string]tierInfo `json:"tiers,omitempty"`
}

// tierInfo is the usage of the streams with one number of replicas, and their limits.
type tierInfo struct {
	Memory          uint64        `json:"memory"`
	Storage         uint64        `json:"storage"`
	ReservedMemory  uint64        `json:"reserved_memory"`
	ReservedStorage uint64        `json:"reserved_storage"`
	Streams         int           `json:"streams"`
	Consumers       int           `json:"consumers"`
	Limits          accountLimits `json:"limits"`
}

type accountLimits struct {
	MaxMemory        int64 `json:"max_memory"`
	MaxStorage       int64 `json:"max_storage"`
	MaxStreams       int   `json:"max_streams"`
	MaxConsumers     int   `json:"max_consumers"`
	MaxAckPending    int   `json:"max_ack_pending"`
	MemoryMaxBytes   int64 `json:"memory_max_stream_bytes"`
	StorageMaxBytes  int64 `json:"storage_max_stream_bytes"`
	MaxBytesRequired bool  `json:"max_bytes_required"`
}

type apiStats struct {
	Level  int    `json:"level"`
	Total  uint64 `json:"total"`
	Errors uint64 `json:"errors"`
}
