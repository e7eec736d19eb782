package jetstream

import (
	"time"

	"vigil/broker"
	"vigil/broker/jetstream/internal/api"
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

// checkMaxBytes checks the max_bytes of a stream against the account's limits.
func (a *Account) checkMaxBytes(c *api.StreamConfig) *api.Error {
	limit := a.MaxStreamDisk
	if c.Storage == api.StorageMemory {
		limit = a.MaxStreamMemory
	}
	switch {
	case a.tier != "" && a.tier != broker.SingleTier:
		return api.Errorf(400, 10120, "no JetStream default or applicable tiered limit present")
	case a.MaxBytesRequired && c.MaxBytes <= 0:
		return api.Errorf(400, 10113, "account requires a stream config to have max bytes set")
	case api.Exceeds(c.MaxBytes, limit):
		return api.Errorf(400, 10122, "stream max bytes exceeds account limit max stream bytes")
	}
	return nil
}

// withTier moves the limits in info to the account's tier, if it has one.
func (a *Account) withTier(info api.AccountInfo) api.AccountInfo {
	if a.tier != "" {
		info.Tiers, info.Limits = map[string]api.TierInfo{a.tier: info.TierInfo}, api.AccountLimits{}
	}
	return info
}
