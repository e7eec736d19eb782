package jetstream

//vigil:pure

import (
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/output"
	"vigil/broker/jetstream/internal/tasks"
)

// consumerEnv has what all consumers of one stream need from it and from the engine.
type consumerEnv struct {
	account      string
	streamConfig *api.StreamConfig
	messages     *store.Stream
	// queue is the stream's queue. It is nil during a restore, in which the consumers deliver nothing.
	queue   *tasks.Queue
	clock   *clock.Clock
	meter   *store.Meter
	out     *output.Buffer
	buffers *consumerBuffers
	host    consumerHost
}

// stores reports whether a consumer with that configuration is on disk.
func (env *consumerEnv) stores(config *api.ConsumerConfig) bool {
	return !config.MemoryStorage && !config.Direct && env.streamConfig.Storage == api.StorageFile
}

// consumerHost has the calls from a consumer to the engine.
type consumerHost interface {
	// subscriber returns the ID of the client that subscribes to a subject, or 0. needsAck is set if that client will get
	// a message that it must ack.
	subscriber(subject []byte, needsAck bool) uint64
	// listener is like subscriber. It counts only subscriptions without wildcards, and only those in the queue group.
	listener(subject []byte, queue string, needsAck bool) uint64
	// storerOf returns a function that stores a message in the streams that have a subject, or nil if there are none.
	// The result is valid until that of subjectChanges changes.
	storerOf(subject []byte) func(subject, header, payload []byte)
	subjectChanges() uint64
	// advise publishes an advisory. A stream may store it, and remove other messages for it.
	advise(subject, kind string, fields map[string]any)
	// then adds a task to the running operation. The task calls step for the consumer with that name until it returns
	// true, and saves and wakes the consumer after each call. record can be nil.
	then(name string, record *tasks.Record, step func(*consumer) (done bool))
}

// consumerBuffers is memory that all consumers of an engine share. The zero value is ready for use.
type consumerBuffers struct {
	message    store.Message    // the result of nextMessage
	ackNumbers [5]decimalWriter // for the numbers in the ack subject of a delivery
}

// release drops the last message, which would keep a chunk of the store in memory.
func (b *consumerBuffers) release() { b.message = store.Message{} }
