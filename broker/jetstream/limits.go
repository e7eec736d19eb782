package jetstream

import (
	"time"

	"vigil/broker"
)

// Limits limit what clients can request. 0 means no limit.
type Limits struct {
	// MaxAckPending limits max_ack_pending of each consumer. As with nats-server, a client can
	// still create a consumer with -1, which means no limit.
	MaxAckPending int
	// MaxRequestBatch limits the number of messages in one pull request.
	MaxRequestBatch int
	// MaxConsumers limits the consumers of each stream. It has no effect if the stream or its
	// account has its own limit.
	MaxConsumers int
	// DuplicateWindow limits duplicate_window of each stream.
	DuplicateWindow time.Duration
	// MaxBatchesPerStream and MaxBatches limit the unfinished batches of publishers, in each stream
	// and in all streams. MaxBatchMessages limits the messages of an atomic batch. A batch ends
	// after BatchTimeout without a message. For these fields, 0 selects nats-server's default.
	MaxBatchesPerStream, MaxBatches, MaxBatchMessages int
	BatchTimeout                                      time.Duration
}

// lowestLimit returns the lowest of the limits that are set. Limits of 0 and below are not set. If
// no limit is set, it returns 0.
func lowestLimit[T int | time.Duration](limits ...T) (low T) {
	for _, l := range limits {
		if l > 0 && (low == 0 || l < low) {
			low = l
		}
	}
	return low
}

// exceeds reports whether a value is above a limit. A limit of 0 or below is no limit.
func exceeds[T int | int64 | time.Duration](value, limit T) bool { return limit > 0 && value > limit }

// checkMaxBytes checks the max_bytes of a stream against the account's limits.
func (a *Account) checkMaxBytes(c *streamConfig) *apiError {
	limit := a.MaxStreamDisk
	if c.Storage == storageMemory {
		limit = a.MaxStreamMemory
	}
	switch {
	case a.tier != "" && a.tier != broker.SingleTier:
		return apiErrorf(400, 10120, "no JetStream default or applicable tiered limit present")
	case a.MaxBytesRequired && c.MaxBytes <= 0:
		return apiErrorf(400, 10113, "account requires a stream config to have max bytes set")
	case exceeds(c.MaxBytes, limit):
		return apiErrorf(400, 10122, "stream max bytes exceeds account limit max stream bytes")
	}
	return nil
}

// applyLimits applies the server's limits to the configuration of a stored consumer. The limits may
// have been lowered since the consumer was created.
func (c *consumerConfig) applyLimits(limits *Limits) {
	if c.DeliverSubject == "" { // only pull consumers have requests
		c.MaxRequestBatch = lowestLimit(c.MaxRequestBatch, limits.MaxRequestBatch)
	}
	if c.MaxAckPending > 0 { // 0 and -1 mean no limit, and stay
		c.MaxAckPending = lowestLimit(c.MaxAckPending, limits.MaxAckPending)
	}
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

// withTier moves the limits in info to the account's tier, if it has one.
func (a *Account) withTier(info accountInfo) accountInfo {
	if a.tier != "" {
		info.Tiers, info.Limits = map[string]tierInfo{a.tier: info.tierInfo}, accountLimits{}
	}
	return info
}
