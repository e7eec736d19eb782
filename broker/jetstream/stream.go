package jetstream

//vigil:pure

import (
	"math"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/consumer"
	"vigil/broker/jetstream/internal/due"
	"vigil/broker/jetstream/internal/msgids"
	"vigil/broker/jetstream/internal/seqs"
	"vigil/broker/jetstream/internal/tasks"
)

// stream is a stream of an engine.
type stream struct {
	*environment
	engine     *engine
	config     api.StreamConfig
	quotedName string // the name as a JSON string
	created    time.Time
	stored     *store.Stream
	// queue puts the operations in order. It is nil until the stream is served.
	queue *tasks.Queue
	// lastTask is the number of the last task that has stored a record.
	lastTask int
	// sids has the subscription ID for each subject.
	sids        map[string]string
	consumers   consumerIndex
	consumerEnv consumer.Env
	// expiry removes expired messages and idle batches, and runs schedules, see runDue.
	expiry tasks.Timer
	// ttls has the times at which messages expire, schedules the times at which schedules run.
	ttls, schedules *due.Table
	// agedBefore is the sequence at which expireByAge continues. Earlier messages never expire.
	agedBefore uint64
	transforms transforms
	batches    batches
	duplicates *msgids.Window
	// usage is the space that the stream used at the last call of measure.
	usage byteUsage
	// usageQueued is set while the stream is in changedStreams, and after it has released its space.
	usageQueued bool
	// reserved is the space that max_bytes reserves, also that of a pending update.
	reserved byteUsage
	// lastMsgID is the message ID of the last message, "" if it had none.
	lastMsgID string
	sources   streamSources
	// swept is set by the first sweep, which examines the whole stream: before a restart, consumers in memory may have
	// needed further messages.
	swept   bool
	stopped bool // the stream is in engine.unreadable
}

// storedConfig is the configuration of a stream or consumer in the store.
type storedConfig[T any] struct {
	Config  T         `json:"config"`
	Created time.Time `json:"created"`
}

// storedStream is the configuration of a stream in the store.
type storedStream struct {
	storedConfig[api.StreamConfig]
	Sweeping  bool `json:"sweeping,omitempty"`  // only from older versions: a sweep was interrupted
	Restoring bool `json:"restoring,omitempty"` // see draft
}

// storedConsumer is the configuration of a consumer in the store.
type storedConsumer struct {
	storedConfig[api.ConsumerConfig]
	Refiltered bool `json:"refiltered,omitempty"` // see streamConsumer
}

func (c storedConfig[T]) encode() []byte { return api.Encode(c) }
func (c storedStream) encode() []byte    { return api.Encode(c) }

// saveConfig stores the configuration, with limits for the store. The store removes the messages above them at once.
func (s *stream) saveConfig(limits store.Limits) {
	s.stored.Configure(limits, storedConfig[api.StreamConfig]{s.config, s.created}.encode())
}

// runDue does the work of the timer expiry. It returns the time at which it must be called again.
func (s *stream) runDue() int64 {
	e := s.engine
	next, done := s.expire(e.clock.Wall())
	if !done {
		s.thenExpire()
		s.then(tasks.Once(func() { s.wakeAt(min(s.runSchedules(), s.endIdleBatches())) })) // even if messages expire all the time
		return math.MaxInt64
	}
	return min(e.clock.ToMonotonic(next), s.runSchedules(), s.endIdleBatches())
}

// wakeAt makes the engine call runDue at a time on the monotonic clock, or earlier.
func (s *stream) wakeAt(at int64) {
	if at < s.expiry.At {
		s.scheduler.Set(&s.expiry, at)
	}
}

// indexMemory returns the approximate memory that the stream needs apart from its messages, in bytes.
func (s *stream) indexMemory() int {
	return s.stored.IndexMemory() + s.duplicates.Memory() + s.ttls.Memory() + s.schedules.Memory() + s.batches.memory()
}

// messageRemoved updates the consumers and due times after a message was removed.
func (s *stream) messageRemoved(seq uint64, subject []byte) {
	s.usageChanged()
	s.ttls.Remove(seq)
	s.schedules.Remove(seq)
	for c := range s.consumers.candidates(subject) {
		if c.MessageRemoved(seq, subject) {
			c.wake()
		}
	}
}

// deleteFinished deletes the messages that a consumer has finished. It keeps those that another
// consumer needs: even in a work queue, a mirror can need them. With retention "limits", it keeps
// all.
func (s *stream) deleteFinished(done []uint64) {
	if s.config.Retention == api.RetentionLimits {
		return
	}
	exclusive := s.config.Retention == api.RetentionWorkQueue && s.consumers.forSourcing == 0 // the filters do not overlap
	budget := s.meter.Step()
	for i, seq := range done {
		if budget.Spent() && s.config.Retention == api.RetentionInterest {
			s.queue.Then(s.sweepTask([]sweepPart{{seqs: seqs.SetOf(done[i:])}}))
			return
		}
		if exclusive {
			s.stored.Delete(seq)
		} else if message, ok := s.stored.Get(seq); ok && !s.needed(&message) {
			s.stored.Delete(seq)
		}
	}
}

// needed reports whether any consumer still needs a message.
func (s *stream) needed(m *store.Message) bool {
	for c := range s.consumers.candidates(m.Subject) {
		if c.Needs(m.Seq, m.Subject) {
			return true
		}
	}
	return false
}
